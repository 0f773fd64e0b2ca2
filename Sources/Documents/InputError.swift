/// The reason why an input of import or ingest cannot be divided into documents.
package struct InputError: Error, Hashable, Sendable {
    /// The number of the line with the cause; nil if the reason concerns the whole input.
    package let line: Int?
    package let reason: String
    /// The name of the flag or query parameter that resolves an ambiguity.
    package let option: String?

    package init(line: Int? = nil, _ reason: String, option: String? = nil) {
        self.line = line
        self.reason = reason
        self.option = option
    }

    /// Returns the text for users.
    ///
    /// - Parameter optionPrefix: The text before the name of an option, such as `--`.
    package func message(optionPrefix: String) -> String {
        (line.map { "line \($0): " } ?? "") + reason
            + (option.map { "; pass \(optionPrefix)\($0)" } ?? "")
    }
}
