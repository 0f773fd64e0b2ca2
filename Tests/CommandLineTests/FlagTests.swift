import GrepvineDistCore
import GrepvineReports
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Typed flags")
struct FlagTests {
    private static func samples(of kind: SettingKind) -> [String] {
        switch kind {
        case .text, .name, .raw, .pairs, .host: ["a"]
        case .toggle: ["true", "false"]
        case .integer(let range): ["\(range.lowerBound)", "\(range.upperBound)"]
        case .bytes(let range): [ByteSizeFormat.text(range.upperBound)]
        case .duration(let range): [DurationFormat.text(range.upperBound)]
        case .choice(let words): words
        case .keyword(let words, let kind): words + samples(of: kind)
        case .percentage: ["1%"]
        case .address: ["a:1"]
        case .secretKey: [String(repeating: "a1", count: 32)]
        case .list(let kind), .repeated(let kind): samples(of: kind)
        }
    }

    @Test("every flag has a value of its type, whether or not it is given")
    func types() throws {
        let flags = Setting.all.filter { $0 is any TypedFlag }
        #expect(flags.count > 100)
        for setting in Setting.all {
            guard let flag = flags.first(where: { $0 == setting }) as? any TypedFlag else {
                continue
            }
            for argv in [[]] + Self.samples(of: setting.kind).map({ ["--\(setting.flag)=\($0)"] }) {
                let values = try ToolRun.values(setting.commands[0], argv).values
                #expect(flag.parses(values.input(of: setting)), "--\(setting.flag) \(argv)")
            }
        }
    }

    @Test(
        "a grep option makes the same query from its flag as from its name",
        arguments: [
            ("-F", "fixed", ""), ("--max-bytes=2k", "maxbytes", "2048"), ("-C3", "context", "3"),
            ("--older-than=1h", "olderthan", "1h"), ("--content-type=JSON", "type", "json"),
        ])
    func grepOptions(flag: String, name: String, value: String) throws {
        let (values, arguments) = try ToolRun.values("grep", [flag, "x"])
        let parsed = try GrepCommandOptions(
            values, arguments: arguments, console: ToolRun.console())
        var builder = try GrepRequestBuilder(pattern: Array("x".utf8))
        try builder.set(GrepOption.named(name), Array(value.utf8))
        #expect(parsed.query == builder.query)
        #expect(parsed.query != GrepQuery("x"))
    }
}

private protocol TypedFlag {
    func parses(_ input: SettingInput) -> Bool
}

extension Flag: TypedFlag {
    fileprivate func parses(_ input: SettingInput) -> Bool { Value.parse(input) != nil }
}
