import Glibc

/// Makes a plain `swift test` run one test at a time, as `--no-parallel` does.
///
/// Swift Testing otherwise starts all tests at once on one thread for each core, and a test that
/// awaits a reply resumes behind thousands of others. No trait or manifest setting applies across
/// suites, so the loader runs this function before `main` (docs/internals/testing.md).
@used @section(".init_array")
let runTestsSerially: @convention(c) () -> Void = {
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "1", 0)
}
