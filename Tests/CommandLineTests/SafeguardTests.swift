import GrepvineDistCore
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Safeguards against unintended deletions")
struct SafeguardTests {
    @Test("an empty list of what to keep is refused", arguments: ["--delete", "--expire=1h"])
    func emptyInvertedList(action: String) async {
        for flags in [["-v", "-f", "list"], ["-v", "-e", "a", "-f", "list"]] {
            let run = await ToolRun(["grep", action, "--yes"] + flags, files: ["list": ""])
            #expect(run.code == .failure && run.errors.contains("list is empty"))
        }
    }

    @Test("the forecast of a rebalance gives a process at most one replica of each key")
    func shares() {
        let weights = ["a": 600, "b": 100, "c": 100]
        let expected: [String: Double] = ["a": 1, "b": 0.5, "c": 0.5]
        #expect(EvictionForecast.shares(of: weights, replicas: 2) == expected)
    }

    @Test(
        "an empty pattern in a list is refused before anything is counted",
        arguments: [
            ["-e", "a", "-e", ""], ["-Fx", "-e", "", "-e", "a"], ["-f", "list"], ["a|"],
            ["-f", "spaces"],
        ])
    func emptyPattern(flags: [String]) async {
        let files = ["list": "\n", "spaces": "a\n \r\n"]
        for action in ["--delete", "--expire=1h"] {
            let run = await ToolRun(["grep", action, "--yes"] + flags, files: files)
            #expect(run.code == .failure && run.errors.contains("empty"))
        }
    }
}
