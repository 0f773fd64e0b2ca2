package import GrepvineDistCore

/// The cluster's prefix rules in compiled form (docs/design/jobs.md). For each property, the
/// longest prefix that sets it applies.
package struct PrefixRules: Sendable {
    /// A rule together with the properties that it inherits.
    private struct Entry {
        let prefix: [UInt8]
        /// The position of the longest other prefix with which this one begins.
        let parent: Int?
        var ttl: Duration?
        var schema: DocumentSchema?
    }

    /// In the order of the prefixes.
    private var entries: [Entry] = []

    package init() {}

    /// Compiles the rules. A schema that only a later release supports rejects every document.
    package init(_ settings: ClusterSettings) {
        for (prefix, rule) in settings.prefixRules {
            let parent = position(for: prefix)
            var entry = Entry(prefix: prefix, parent: parent)
            if let parent {
                entry.ttl = entries[parent].ttl
                entry.schema = entries[parent].schema
            }
            if let lifetime = rule.lifetime { entry.ttl = lifetime.duration }
            switch rule.validation {
            case nil: break
            case .anyValue: entry.schema = nil
            case .schema(let text):
                entry.schema = (try? DocumentSchema(Array(text.utf8))) ?? .rejectingAll
            }
            entries.append(entry)
        }
    }

    package var isEmpty: Bool { entries.isEmpty }

    /// Returns the lifetime of a document that is written without one; nil for no limit.
    package func ttl(for key: some Collection<UInt8>) -> Duration? {
        position(for: key).flatMap { entries[$0].ttl }
    }

    /// Returns the schema that a document must satisfy; nil if any value is accepted.
    package func schema(for key: some Collection<UInt8>) -> DocumentSchema? {
        position(for: key).flatMap { entries[$0].schema }
    }

    /// Returns the properties that apply to a key, including the inherited ones.
    package func rule(for key: GrepvineKey) -> PrefixRule {
        PrefixRule(
            lifetime: ttl(for: key.bytes).map { .limited($0) },
            validation: schema(for: key.bytes).map { .schema($0.text) })
    }

    /// Returns the entry with the longest prefix of `key`. Every prefix of the key is also a prefix
    /// of the last entry that does not sort after the key.
    private func position(for key: some Collection<UInt8>) -> Int? {
        let index = entries.indices.partitionPoint {
            !key.lexicographicallyPrecedes(entries[$0].prefix)
        }
        var candidate = index > 0 ? index - 1 : nil
        while let index = candidate, !key.starts(with: entries[index].prefix) {
            candidate = entries[index].parent
        }
        return candidate
    }
}
