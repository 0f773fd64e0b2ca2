/// The flags that describe a prefix rule.
extension Setting {
    static let ruleCommands = ["rule set", "rule list", "rule show", "rule delete"]

    package static let ruleFlags: [Setting] = [
        ruleTTL, schema, anyValue,
    ]

    static let ruleTTL = Flag<String?>(
        flag: "ttl", .text("DURATION"), .general, for: ["rule set"],
        "Lifetime of documents that are written without one, such as 7d, or never. Default: "
            + "as for the next shorter prefix.")
    static let schema = Flag<RawArgument?>(
        flag: "schema", .raw("FILE"), .general, for: ["rule set"],
        "File with the JSON Schema that documents must satisfy. Default: as for the next "
            + "shorter prefix.")
    static let anyValue = Flag<Bool>(
        flag: "any-value", .toggle, .general, for: ["rule set"],
        "Accept any value, even if a shorter prefix has a schema.")
}
