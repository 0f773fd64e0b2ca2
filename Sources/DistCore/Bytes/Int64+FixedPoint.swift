extension Int64 {
    /// Formats the number with a decimal point before its last `decimals` digits: `0.05` for 5 with
    /// two decimals.
    package func fixedPoint(decimals: Int) -> String {
        let digits = String(magnitude)
        let padded =
            String(repeating: "0", count: Swift.max(0, decimals + 1 - digits.count)) + digits
        return "\(self < 0 ? "-" : "")\(padded.dropLast(decimals)).\(padded.suffix(decimals))"
    }
}
