import GrepvineDistCore
import GrepvineDocuments
import Testing

@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Prefix rules")
struct PrefixRuleTests {
    private var topology = Topology.initial(
        cluster: "c", clusterID: NodeID(high: 9, low: 9),
        members: [
            Member(
                id: NodeID(high: 1, low: 1), name: "n1",
                address: GrepvineAddress(host: "h", port: 1),
                host: "h")
        ], replicas: 1, settings: ClusterSettings(flags: [NodeConfiguration().clusterValues]))

    /// Changes a rule, and returns whether that made a new topology.
    @discardableResult
    private mutating func set(_ prefix: String, _ rule: PrefixRule?) throws -> Bool {
        let next = try ClusterView(topology).topology(
            after: .rule(prefix: Array(prefix.utf8), rule))
        topology = next ?? topology
        return next != nil
    }

    @Test(
        "for each property, the longest prefix that sets it applies",
        arguments: [
            ("l", nil, nil), ("logs/", 1, "true"), ("logs/a", 2, "true"), ("logs/ab", 2, "{}"),
            ("logs/ac", 2, "true"), ("logs/b", 1, "true"), ("logs/raw/x", nil, nil),
            ("logs/z", 1, "true"), ("m", nil, nil), ("\u{e9}", 3, nil), ("e\u{301}", nil, nil),
        ] as [(String, Int?, String?)])
    mutating func longestPrefix(key: String, seconds: Int?, schema: String?) throws {
        try set("logs/", PrefixRule(lifetime: .limited(.seconds(1)), validation: .schema("true")))
        try set("logs/a", PrefixRule(lifetime: .limited(.seconds(2))))
        try set("logs/ab", PrefixRule(validation: .schema("{ }")))
        try set("logs/raw/", PrefixRule(lifetime: .unlimited, validation: .anyValue))
        try set("\u{e9}", PrefixRule(lifetime: .limited(.seconds(3))))
        let rules = PrefixRules(topology.settings)
        #expect(rules.ttl(for: GrepvineKey(key).bytes) == seconds.map { .seconds($0) })
        #expect(rules.schema(for: GrepvineKey(key).bytes)?.text == schema)
    }

    @Test("a repeated change makes no new topology, and clients receive no rules")
    mutating func repeated() throws {
        for rule in [PrefixRule(lifetime: .unlimited), nil] {
            let changes = [try set("a", rule), try set("a", rule)]
            #expect(changes == [true, false] && topology.settings.rules.isEmpty == (rule == nil))
            let sent = Response.topology(topology).withoutAccounts
            guard case .topology(let visible) = sent else {
                throw GrepvineError.notApplied(.badRequest, "\(sent)")
            }
            #expect(visible.settings.rules.isEmpty)
        }
    }

    @Test("the node refuses an invalid rule, and rules beyond the total size")
    mutating func refused() throws {
        let title = String(repeating: "x", count: 16_000)
        let large = PrefixRule(validation: .schema(#"{"title":"\#(title)"}"#))
        for number in 0..<16 { try set("\(number)", large) }
        for (prefix, rule, reason) in [
            ("", large, "the prefix is 0 bytes"), ("a", PrefixRule(), "needs a lifetime"),
            ("a", PrefixRule(validation: .schema(#"{"not":{}}"#)), "invalid schema: /not"),
            ("a", large, "the limit is 256 rules"),
        ] {
            let failure = #expect(throws: GrepvineError.self) { try set(prefix, rule) }
            #expect(failure?.message.contains(reason) == true)
        }
    }

    @Test("a stored rule that this release cannot compile rejects every document")
    func unsupported() throws {
        var settings = ClusterSettings()
        settings.rules = ["61": "\n{\"not\":false}", "62": "malformed"]
        for key: GrepvineKey in ["a", "b"] {
            let schema = try #require(PrefixRules(settings).schema(for: key.bytes))
            #expect(throws: SchemaViolation.self) { try schema.apply(to: Array("{}".utf8)) }
        }
    }
}
