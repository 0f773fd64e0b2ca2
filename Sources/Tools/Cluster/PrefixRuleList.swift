import GrepvineDistCore
import GrepvineJSON

/// The output of `rule list`: the cluster's rules in the order of their prefixes.
struct PrefixRuleList: Sendable {
    let entries: [(prefix: [UInt8], rule: PrefixRule)]

    subscript(prefix: [UInt8]) -> PrefixRule? { entries.first { $0.prefix == prefix }?.rule }

    func text(for output: BufferedOutput) -> String {
        let rows = entries.map { prefix, rule in
            let schema = rule.validation.map {
                $0.schema.map { "\($0.utf8.count) bytes" } ?? "any value"
            }
            return [
                output.inline("\(GrepvineKey(prefix))"), rule.lifetime?.text ?? "-", schema ?? "-",
            ]
        }
        return TextTable.text([["prefix", "ttl", "schema"]] + rows, leftAligned: 3)
    }

    var json: String {
        JSONWriter.line { json in
            json.objects("rules", of: entries) { json, entry in
                json.member("prefix", orBase64: "prefix_base64", entry.prefix)
                json.member("ttl", entry.rule.lifetime?.text)
                json.member("schema", literal: entry.rule.validation?.schema ?? "null")
                json.member("any_value", entry.rule.validation == .anyValue)
            }
        }
    }
}

/// The output of `rule show`: the properties that apply to a key, and the prefixes that set them.
struct EffectiveRule {
    private var lifetime: (value: PrefixRule.Lifetime, prefix: GrepvineKey)?
    private var validation: (value: PrefixRule.Validation, prefix: GrepvineKey)?

    /// Returns nil if no rule applies.
    init?(of key: [UInt8], in list: PrefixRuleList) {
        for (prefix, rule) in list.entries where key.starts(with: prefix) {
            if let value = rule.lifetime { lifetime = (value, GrepvineKey(prefix)) }
            if let value = rule.validation { validation = (value, GrepvineKey(prefix)) }
        }
        if lifetime == nil, validation == nil { return nil }
    }

    func text(for output: BufferedOutput) -> String {
        let ttl = lifetime.map { "ttl (from \($0.prefix)): \($0.value.text)" }
        let schema = validation.map { "schema (from \($0.prefix)): \($0.value.schema ?? "none")" }
        return [ttl ?? "ttl: never", schema ?? "schema: none"].map { output.inline($0) + "\n" }
            .joined()
    }

    var json: String {
        JSONWriter.line { json in
            json.member("ttl", lifetime?.value.text ?? "never")
            json.member("ttl_from", lifetime?.prefix.description)
            json.member("schema", literal: validation?.value.schema ?? "null")
            json.member("schema_from", validation?.prefix.description)
        }
    }
}

extension PrefixRule.Validation {
    fileprivate var schema: String? { if case .schema(let text) = self { text } else { nil } }
}
