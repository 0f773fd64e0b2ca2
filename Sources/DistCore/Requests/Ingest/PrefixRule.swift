/// The lifetime and the schema of the documents whose keys begin with a prefix. A property that is
/// nil comes from the rule with the next shorter prefix.
package struct PrefixRule: Hashable, Sendable {
    package enum Lifetime: Hashable, Sendable {
        case unlimited
        case limited(Duration)

        /// Parses `never`, or a duration of at least one millisecond.
        package init?(_ text: String) {
            if text == "never" {
                self = .unlimited
            } else if let duration = DurationFormat.parse(text), duration >= .milliseconds(1) {
                self = .limited(duration)
            } else {
                return nil
            }
        }

        package var duration: Duration? {
            if case .limited(let duration) = self { duration } else { nil }
        }

        package var expiration: GrepvineExpiration {
            duration.map(GrepvineExpiration.after) ?? .never
        }
        package var text: String { duration.map(DurationFormat.text) ?? "never" }
    }

    package enum Validation: Hashable, Sendable {
        /// Values need not be JSON, even if a shorter prefix has a schema.
        case anyValue
        /// The JSON text of a `DocumentSchema`.
        case schema(String)
    }

    package var lifetime: Lifetime?
    package var validation: Validation?

    package static let maxCount = 256
    package static let maxPrefixLength = 512
    /// The limit on the encoded size of all rules, which are part of every topology.
    package static let maxTotalSize = 256 << 10

    package init(lifetime: Lifetime? = nil, validation: Validation? = nil) {
        self.lifetime = lifetime
        self.validation = validation
    }
}

/// The form in which `ClusterSettings.rules` stores a rule: the lifetime, a newline, and the schema
/// or `any`. An inherited property is empty.
extension PrefixRule: Codable {
    package init(from decoder: any Decoder) throws {
        self = try decoder.decode(String.self, Self.init(encoded:))
    }

    package func encode(to encoder: any Encoder) throws { try encoded.encode(to: encoder) }

    package var encoded: String {
        let schema =
            switch validation {
            case nil: ""
            case .anyValue: "any"
            case .schema(let text): text
            }
        return (lifetime?.text ?? "") + "\n" + schema
    }

    /// Returns nil if the text is malformed. The schema is not checked.
    package init?(encoded: String) {
        let fields = encoded.utf8.split(
            separator: 10, maxSplits: 1, omittingEmptySubsequences: false
        )
        .map { String(decoding: $0, as: UTF8.self) }
        guard fields.count == 2 else { return nil }
        lifetime = Lifetime(fields[0])
        validation = fields[1].isEmpty ? nil : fields[1] == "any" ? .anyValue : .schema(fields[1])
        guard fields[0].isEmpty || lifetime != nil else { return nil }
    }
}

extension ClusterSettings {
    /// The rules in the order of their prefixes. A malformed rule rejects every document.
    package var prefixRules: [(prefix: [UInt8], rule: PrefixRule)] {
        rules.sorted(by: <).compactMap { name, text in
            [UInt8](hexadecimal: name).map {
                ($0, PrefixRule(encoded: text) ?? PrefixRule(validation: .schema("false")))
            }
        }
    }
}
