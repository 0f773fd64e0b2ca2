import FoundationEssentials
import Glibc
import GrepvineDistCore
import GrepvineTransport

/// The environment variables and clocks of the running process.
package enum CurrentProcess {
    /// The environment variables. Values are read with `getenv`, which preserves bytes that are not
    /// UTF-8.
    static var environment: [String: RawArgument] {
        ProcessInfo.processInfo.environment.reduce(into: [:]) { variables, pair in
            let bytes: UnsafeMutablePointer<CChar>? = getenv(pair.key)
            variables[pair.key] = bytes.map { RawArgument(pointer: $0) } ?? RawArgument(pair.value)
        }
    }

    /// Monotonic time in nanoseconds since an arbitrary origin.
    package static var monotonicNanoseconds: Int64 { SystemClock.instant().nanoseconds }
}

/// The system's message for the current value of `errno`.
package var systemError: String { String(cString: strerror(errno)) }
