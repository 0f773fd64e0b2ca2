import GrepvineDistCore
import GrepvineDocuments

/// Validates changes of the prefix rules, and drafts their topologies (docs/design/jobs.md).
extension ClusterView {
    /// Returns the topology in which a prefix has the rule, or none for nil; nil if that is so
    /// already.
    func setting(_ rule: PrefixRule?, for prefix: [UInt8]) throws(Failure) -> Topology? {
        guard (1...PrefixRule.maxPrefixLength).contains(prefix.count) else {
            throw Self.refusal(
                "the prefix is \(prefix.count) bytes, it must be 1 to \(PrefixRule.maxPrefixLength)"
            )
        }
        let text = try rule.map(Self.validated)?.encoded
        // `String` equality would take two Unicode normal forms of a name for the same schema.
        let old = topology.settings.rules[prefix.hexadecimal]
        guard text.map({ Array($0.utf8) }) != old.map({ Array($0.utf8) }) else { return nil }
        var draft = TopologyDraft(topology)
        draft.settings = nextSettings
        draft.settings.rules[prefix.hexadecimal] = text
        let sizes = draft.settings.rules.map { $0.key.utf8.count + $0.value.utf8.count }
        guard sizes.count <= PrefixRule.maxCount, sizes.reduce(0, +) <= PrefixRule.maxTotalSize
        else {
            throw Self.refusal(
                "the limit is \(PrefixRule.maxCount) rules, with \(PrefixRule.maxTotalSize) bytes"
                    + " in all", .tooLarge)
        }
        return draft.build()
    }

    /// Returns the rule as it is stored, with a schema that has no whitespace.
    private static func validated(_ rule: PrefixRule) throws(Failure) -> PrefixRule {
        guard rule != PrefixRule() else { throw refusal("a rule needs a lifetime or a schema") }
        guard case .schema(let text) = rule.validation else { return rule }
        do {
            let schema = try DocumentSchema(Array(text.utf8))
            return PrefixRule(lifetime: rule.lifetime, validation: .schema(schema.text))
        } catch {
            throw refusal("invalid schema: \(error.reason)")
        }
    }
}
