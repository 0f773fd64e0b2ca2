import Glibc
import GrepvineTransport
import Testing

@Suite("The end of a process")
struct ProcessExitTests {
    /// Handlers run in reverse order, so this one would run after OpenSSL's clean-up.
    static func useOpenSSLDuringExit() {
        _ = atexit { _ = SHA256.digest(of: [1]) }
        _ = SHA256.digest(of: [1])
        exit(0)
    }

    @Test("OpenSSL stays usable for threads that outlive main")
    func openSSL() async {
        await #expect(processExitsWith: .success) { ProcessExitTests.useOpenSSLDuringExit() }
    }
}
