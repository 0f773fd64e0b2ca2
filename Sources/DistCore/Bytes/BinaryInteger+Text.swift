extension BinaryInteger {
    /// The number with thousands separators: 1,234,567.
    package var grouped: String {
        let digits = String(magnitude)
        var text = self < 0 ? "-" : ""
        for (index, digit) in digits.enumerated() {
            if index > 0, (digits.count - index) % 3 == 0 { text += "," }
            text.append(digit)
        }
        return text
    }

    /// Returns the number with the words that agree with it: `1 key`, `2 keys`, `1 value is`.
    ///
    /// - Parameter plural: The words for any number but 1; by default, `singular` and an s.
    package func counted(_ singular: String, _ plural: String? = nil, grouped: Bool = false)
        -> String
    {
        let words = self == 1 ? singular : plural ?? singular + "s"
        return "\(grouped ? self.grouped : description) \(words)"
    }
}
