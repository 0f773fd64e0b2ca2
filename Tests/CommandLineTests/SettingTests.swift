import GrepvineDistCore
import GrepvineGossip
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Settings")
struct SettingTests {
    private static let file = """
        {
          // comments are fine
          "port": 1111,
          "resp": {"port": 1112, "mode": "cluster"},
          "http.port": 1113,
          "seeds": ["a:1", "b:2"],
        }
        """

    private func shown(
        _ words: [String] = [], variables: [String: String] = [:], file: String? = nil
    ) async -> [String: (value: String, origin: String)] {
        let run = await ToolRun(
            ["config", "show"] + words, variables: variables, files: ["f.json": file ?? "{}"])
        #expect(run.errors == "")
        var lines: [String: (value: String, origin: String)] = [:]
        let rows = run.output.split(separator: "\n")
        let nameWidth = rows.map { $0.prefix { $0 != " " }.count }.max() ?? 0
        for line in rows {
            let words = line.split(separator: " ", maxSplits: 1)
            let rest = words[1].trimmed
            let gap = rest.firstIndex(of: " ") ?? rest.endIndex
            let hasValue = line.dropFirst(nameWidth + 2).first != " "
            lines[String(words[0])] =
                hasValue
                ? (String(rest[..<gap]), rest[gap...].trimmed) : ("", rest)
        }
        return lines
    }

    @Test("a flag beats the environment, which beats the file, which beats the default")
    func precedence() async {
        let all = await shown(
            ["--config", "f.json", "--port", "3333"],
            variables: ["GREPVINE_PORT": "2222", "GREPVINE_RESP_PORT": "2223"], file: Self.file)
        #expect(all["port"]! == ("3333", "flag --port"))
        #expect(all["resp.port"]! == ("2223", "environment GREPVINE_RESP_PORT"))
        #expect(all["http.port"]! == ("1113", "file f.json"))
        #expect(all["listen"]! == ("127.0.0.1", "default"))
    }

    @Test("nested and dotted keys, lists, comments and trailing commas are read from the file")
    func fileForms() async {
        let all = await shown(variables: ["GREPVINE_CONFIG": "f.json"], file: Self.file)
        #expect(all["resp.mode"]! == ("cluster", "file f.json"))
        #expect(all["seeds"]! == ("a:1,b:2", "file f.json"))
    }

    @Test("the keys of the configuration file are snake_case")
    func keyStyle() {
        let keys = Setting.all.compactMap(\.key)
        #expect(keys.contains("max.value_size"))
        #expect(keys.filter { $0 != $0.lowercased() || $0.contains("-") } == [])
    }

    @Test("the default node name combines the host name and the port")
    func defaultName() async {
        let all = await shown(["--port", "9001", "--listen", "10.0.0.1"])
        #expect(all["name"]!.value == "box-9001")
        #expect(all["advertise"]! == ("10.0.0.1", "default"))
    }

    struct InvalidConfiguration: CustomTestStringConvertible, Sendable {
        var words: [String] = []
        var variables: [String: String] = [:]
        var file = "{}"
        let message: String
        var testDescription: String { message }
    }

    @Test("a node without settings is named after its host and the default port")
    func defaultNameAndPort() throws {
        #expect(try ToolRun.values("serve", []).values.input(of: .nodeName).text == "box-7946")
    }

    @Test(
        "an invalid setting is rejected with its source and the expected value",
        arguments: [
            InvalidConfiguration(
                words: ["--nam", "x"], message: "unknown flag --nam; did you mean --name?"),
            InvalidConfiguration(
                words: ["--resp-prot=1"],
                message: "unknown flag --resp-prot; did you mean --resp-port?"),
            InvalidConfiguration(
                words: ["--zzzzzz"],
                message: "unknown flag --zzzzzz; see `grepvine config show --help`"),
            InvalidConfiguration(
                words: ["--rounds", "1"],
                message: "`config show` does not support --rounds (supported by: bench)"),
            InvalidConfiguration(
                words: ["--port", "70000"],
                message: "--port: invalid value `70000`; expected an integer from 1 to 65535"),
            InvalidConfiguration(
                words: ["--port"], message: "--port requires a value: an integer from 1 to 65535"),
            InvalidConfiguration(
                words: ["--fsync=sometimes"],
                message: "--fsync: invalid value `sometimes`; expected always, batch or off"),
            InvalidConfiguration(
                words: ["--seeds", "a:1,b:x"],
                message: "--seeds: invalid value `b:x`; expected a comma-separated list, each "
                    + "HOST:PORT, or HOST for port 7946"),
            InvalidConfiguration(
                variables: ["GREPVINE_REPLICA": "3"],
                message: "unknown environment variable GREPVINE_REPLICA; did you mean "
                    + "GREPVINE_REPLICAS?"),
            InvalidConfiguration(
                variables: ["GREPVINE_REPLICAS": "x"],
                message: "GREPVINE_REPLICAS: invalid value `x`; expected an integer from 1 "
                    + "to 7"),
            InvalidConfiguration(
                file: #"{"resp": {"prot": 1}}"#,
                message: "f.json: unknown setting `resp.prot`; did you mean `resp.port`?"),
            InvalidConfiguration(
                file: #"{"max": {"memory": "1x"}}"#,
                message: "f.json: max.memory: invalid value `1x`; expected a size from 16m to "
                    + "64t, such as 64m or 2g"),
            InvalidConfiguration(
                file: #"{"port": 1, "zone": null}"#,
                message: "f.json: zone: null is not allowed"),
            InvalidConfiguration(
                file: #"{"resp": {"port": 1}, "resp.port": 2}"#,
                message: "f.json: resp.port is set twice"),
            InvalidConfiguration(
                file: "{\n\"port\": 1, // a comment\n\"port\": 2}",
                message: #"f.json: line 3: invalid JSON: duplicate member name "port""#),
            InvalidConfiguration(
                words: ["--name", String(repeating: "n", count: 65)],
                message: "--name: invalid value `" + String(repeating: "n", count: 65)
                    + "`; expected text of 1 to 64 bytes"),
            InvalidConfiguration(
                words: ["--cluster", ""],
                message: "--cluster: invalid value ``; expected text of 1 to 64 bytes"),
            InvalidConfiguration(file: "[1]", message: "f.json: must be a JSON object"),
            InvalidConfiguration(
                words: ["extra"],
                message: "unexpected argument `extra`; usage: grepvine config show [FLAGS]"),
        ])
    func invalidConfigurations(_ mistake: InvalidConfiguration) async {
        let run = await ToolRun(
            ["config", "show", "--config", "f.json"] + mistake.words,
            variables: mistake.variables, files: ["f.json": mistake.file])
        #expect(run.code == .failure)
        #expect(run.output == "")
        #expect(run.errors == "grepvine: \(mistake.message)\n")
    }

    @Test("a config file with invalid JSON is rejected with the file name")
    func brokenFile() async {
        let run = await ToolRun(
            ["config", "show", "--config", "f.json"], files: ["f.json": "{port: }"])
        #expect(run.code == .failure)
        #expect(run.errors.hasPrefix("grepvine: f.json: line 1: invalid JSON: "))
    }

    @Test("flags, keys and variables are unique, and every default passes its own check")
    func tableIsValid() {
        let keys = Setting.all.compactMap(\.key)
        #expect(Set(keys).count == keys.count)
        for command in Command.all {
            let settings = command.settings
            #expect(Set(settings.map(\.flag)).count == settings.count, "\(command.name)")
            let shorts = settings.compactMap(\.short) + settings.compactMap(\.shortNegation)
            #expect(Set(shorts).count == shorts.count, "\(command.name)")
        }
        for setting in Setting.all {
            #expect(setting.help.hasSuffix("."), "\(setting.flag)")
            guard case .text(let text) = setting.defaultValue else { continue }
            for part in setting.kind.parts(of: RawArgument(text)) {
                #expect(setting.kind.accepts(part), "\(setting.flag)")
            }
        }
    }

    @Test("each help text can be understood without the one above it")
    func helpStandsAlone() {
        let vague: Set<Substring> = ["Those", "Their", "They", "Them", "Of", "It", "That", "What"]
        for setting in Setting.all {
            let words = setting.help.split(separator: " ")
            let comment: Comment = "--\(setting.flag): \(setting.help)"
            #expect(words.count >= 4 && !vague.contains(words[0]), comment)
            #expect(!words.contains { $0 == "them" || $0 == "them." }, comment)
            #expect(!setting.help.hasPrefix("The same"), comment)
        }
        let texts = Setting.all.map(\.help)
        #expect(Set(texts).count == texts.count, "two settings have the same help text")
    }

    @Test(
        "the gossip presets in the settings table match GossipConfiguration's",
        arguments: ["local", "lan", "wan"])
    func presets(name: String) throws {
        var values = ResolvedSettings(Setting.accepted(by: "serve"))
        let preset = try #require(Setting.all.first { $0.flag == "gossip-preset" })
        try values.set(preset, to: RawArgument(name), from: .flag("--gossip-preset"))
        values.fillDefaults(hostName: "h")
        let presets = ["local": GossipConfiguration.local, "lan": .lan, "wan": .wan]
        #expect(try GrepvineServerConfiguration(values).node.gossip == presets[name])
    }

    @Test("enumerated values are case-insensitive")
    func choicesInAnyCase() throws {
        let parsed = try ToolRun.values(
            "serve", ["--fsync", "ALWAYS", "--grep-index", "ON", "--read-consistency", "One"])
        let server = try GrepvineServerConfiguration(parsed.values)
        #expect(server.fsync == .always)
        #expect(server.node.indexesForGrep)
        #expect(server.node.readConsistency == .one)
    }

    @Test("a probe timeout over half the interval is rejected, and flags override a preset")
    func gossipSettings() async {
        let refused = await ToolRun(
            ["serve", "--gossip-probe-interval", "1s", "--gossip-probe-timeout", "600ms"])
        #expect(refused.code == .failure)
        #expect(refused.errors.contains("must be at most half of --gossip-probe-interval (1s)"))
        let shown = await ToolRun(
            ["config", "show", "--gossip-preset", "wan", "--gossip-health-limit", "7"])
        #expect(shown.output.contains("gossip.probe_interval"))
        let lines = shown.output.split(separator: "\n").map {
            $0.split(separator: " ").map(String.init)
        }
        #expect(lines.contains { $0.starts(with: ["gossip.health_limit", "7", "flag"]) })
        #expect(lines.contains { $0.starts(with: ["gossip.probe_interval", "5s", "default"]) })
    }

    @Test("sizes and durations parse with unit suffixes and print exactly")
    func units() {
        #expect(ByteSizeFormat.parse("512k") == 524_288)
        #expect(ByteSizeFormat.parse("1.5GiB") == 1_610_612_736)
        #expect(ByteSizeFormat.parse("512Mi") == 512 << 20)
        #expect(ByteSizeFormat.parse("8x") == nil)
        #expect(ByteSizeFormat.parse("-1") == nil)
        #expect(ByteSizeFormat.parse("999999999999t") == nil)
        #expect(ByteSizeFormat.text(8 << 20) == "8m")
        #expect(ByteSizeFormat.text(1025) == "1025")
        #expect(DurationFormat.parse("500ms") == .milliseconds(500))
        #expect(DurationFormat.parse("1.5h") == .seconds(5400))
        #expect(DurationFormat.parse("1h30m") == .seconds(5400))
        for text in ["5", "1h30", "30m1h", "1m1m", ""] {
            #expect(DurationFormat.parse(text) == nil)
        }
        #expect(DurationFormat.parse("99999999999999d") == nil)
        #expect(DurationFormat.text(.seconds(120)) == "2m")
    }

    @Test("suggestions match a small typo or a prefix, but not an unrelated word")
    func suggestions() {
        let names = ["replicas", "read-consistency", "port"]
        #expect(SpellingSuggestion.nearest(to: "repilcas", among: names) == "replicas")
        #expect(SpellingSuggestion.nearest(to: "prot", among: names) == "port")
        #expect(SpellingSuggestion.nearest(to: "read", among: names) == "read-consistency")
        #expect(SpellingSuggestion.nearest(to: "elephant", among: names) == nil)
        #expect(SpellingSuggestion.editDistance(Array("ca".utf8), Array("abc".utf8)) == 3)
    }
}
