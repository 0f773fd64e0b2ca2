import Glibc
package import Testing

extension Trait where Self == ConditionTrait {
    /// Marks a test or suite that takes a second or more in a debug build. It runs only if the
    /// environment variable `LONG_TESTS` is 1, as in `make thorough-test`.
    package static var long: Self {
        .enabled(if: getenv("LONG_TESTS").map { String(cString: $0) } == "1", "needs LONG_TESTS=1")
    }
}
