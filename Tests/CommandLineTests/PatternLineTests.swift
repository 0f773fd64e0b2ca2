import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("The lines of a pattern file")
struct PatternLineTests {
    @Test(
        "an invisible character at an end is refused with its line, before any search",
        arguments: [
            " ", "\t", "\u{a0}", "\u{200b}", "\u{200e}", "\u{202c}", "\u{2060}", "\u{3000}",
            "\u{ad}", "\u{1a}", "\u{85}", "\u{2028}", "\u{3164}", "\u{fe0f}", "\u{2800}",
        ], [["-l"], ["--delete", "--yes"]])
    func invisibleEnds(_ character: String, flags: [String]) async {
        for line in ["bob@example.org" + character, character + "bob@example.org"] {
            let list = "ann@example.org\r\n\(line)\r\n"
            let run = await ToolRun(["grep", "-F", "-f", "list"] + flags, files: ["list": list])
            #expect(run.code == .failure && run.errors.contains("list: line 2 "))
            #expect(run.errors.contains("invisible character U+"))
        }
    }

    @Test(
        "an invisible character within ASCII is refused too",
        arguments: ["ann@\u{200b}example.org", "ann@exam\u{ad}ple.org", "ann\rbob", "a\u{feff}b"])
    func invisibleInside(_ line: String) {
        #expect(PatternLine.problem(in: line)?.hasPrefix("contains") == true)
    }

    @Test(
        "visible text is accepted in any script",
        arguments: [
            "", "Ann Lee", "mail\tann", "Zoe\u{308}", "❤\u{fe0f}", "👩\u{200d}💻", "می\u{200c}رود",
            #"ann\x20"#,
        ])
    func visible(_ line: String) { #expect(PatternLine.problem(in: line) == nil) }
}
