import Glibc
import GrepvineTools

/// The datagram socket of a service manager, which `NOTIFY_SOCKET` names; see sd_notify(3).
final class NotifySocket: Sendable {
    /// The manager's watchdog timeout; nil if it has none for this process.
    let watchdog: Duration?
    private let name: RawArgument
    private let descriptor: Int32

    /// Returns nil if no service manager expects notifications.
    init?(_ variables: [String: RawArgument]) {
        guard let name = variables["NOTIFY_SOCKET"], !name.isEmpty else { return nil }
        self.name = name
        let isForThisProcess = variables["WATCHDOG_PID"].map { "\($0)" == "\(getpid())" } ?? true
        let timeout = variables["WATCHDOG_USEC"].flatMap { Int64("\($0)") } ?? 0
        watchdog = isForThisProcess && timeout > 0 ? .microseconds(timeout) : nil
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        // A manager that does not read its socket must not keep the process from exiting.
        var limit = timeval(tv_sec: 5, tv_usec: 0)
        let size = socklen_t(MemoryLayout<timeval>.size)
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, size)
    }

    deinit { close(descriptor) }

    /// Sends assignments such as `READY=1` in one datagram.
    func send(_ assignments: [String]) throws(CommandError) {
        var assignments = assignments
        if assignments.contains("RELOADING=1") {
            // With `Type=notify-reload`, systemd compares this with the time of its signal.
            var now = timespec()
            clock_gettime(CLOCK_MONOTONIC, &now)
            assignments.append("MONOTONIC_USEC=\(now.tv_sec * 1_000_000 + now.tv_nsec / 1000)")
        }
        let message = Array(assignments.joined(separator: "\n").utf8)
        let address = try address()
        let sent = address.withUnsafeBytes { bytes in
            sendto(
                descriptor, message, message.count, Int32(MSG_NOSIGNAL),
                bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t(bytes.count))
        }
        guard sent >= 0 else { throw failure(systemError) }
    }

    /// Returns the bytes of a `sockaddr_un`. A name that begins with `@` is in the abstract
    /// namespace, where padding would be part of the name.
    private func address() throws(CommandError) -> [UInt8] {
        guard name.hasPrefix("/") || name.hasPrefix("@") else {
            throw failure("expected an absolute path or @NAME")
        }
        let path = name.hasPrefix("@") ? [0] + name.bytes.dropFirst() : name.bytes
        return withUnsafeBytes(of: sa_family_t(AF_UNIX), Array.init) + path
    }

    private func failure(_ reason: String) -> CommandError {
        CommandError("cannot notify the service manager at \(name): \(reason)")
    }
}
