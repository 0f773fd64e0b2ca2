import Testing

@testable import grepvine

@Suite("Safeguards against unintended deletions")
struct SafeguardTests {
    @Test(
        "an empty pattern in a list is refused before anything is counted",
        arguments: [["-e", "a", "-e", ""], ["-Fx", "-e", "", "-e", "a"], ["-f", "list"], ["a|"]])
    func emptyPattern(flags: [String]) async {
        for action in ["--delete", "--expire=1h"] {
            let run = await ToolRun(["grep", action, "--yes"] + flags, files: ["list": "\n"])
            #expect(run.code == .failure && run.errors.contains("empty"))
        }
    }
}
