import GrepvineDistCore

/// A listing of integer IDs in numeric order, made from listings in the order of their bytes.
///
/// The two orders agree among numbers without a sign that have the same length. So globs exclude
/// the numbers up to the last one, and where a listing does not end, all but the shortest of the rest.
struct NumericOrder {
    /// The decimal text of an integer of any size.
    struct Numeral: Comparable {
        let text: String

        /// Returns nil unless the text is what an integer prints.
        init?(_ bytes: some Collection<UInt8>) {
            let digits = bytes.dropFirst(bytes.first == UInt8(ascii: "-") ? 1 : 0)
            guard let first = digits.first, digits.allSatisfy({ $0 &- UInt8(ascii: "0") < 10 }),
                first != UInt8(ascii: "0") || bytes.count == 1
            else { return nil }
            text = String(decoding: bytes, as: UTF8.self)
        }

        var length: Int { text.utf8.count }
        var isNegative: Bool { text.utf8.first == UInt8(ascii: "-") }

        static func < (left: Self, right: Self) -> Bool {
            guard left.isNegative == right.isNegative else { return left.isNegative }
            let (low, high) = left.isNegative ? (right, left) : (left, right)
            return (low.length, low.text) < (high.length, high.text)
        }

        /// Globs that exclude this number and all smaller ones. It must not be negative.
        fileprivate var exclusions: [String] {
            let shorter = (1..<length).map { "!" + String(repeating: "?", count: $0) }
            let lower = text.enumerated().map { index, digit in
                let rest = length - index - 1
                let last =
                    rest == 0 ? digit.wholeNumberValue : digit.wholeNumberValue.map { $0 - 1 }
                guard let last, last >= 0 else { return "" }
                return "!\(text.prefix(index))[0-\(last)]" + String(repeating: "?", count: rest)
            }
            return ["!-*"] + shorter + lower.filter { !$0.isEmpty }
        }
    }

    /// Some numbers, and whether no others follow them.
    typealias Run = (numbers: [Numeral], isLast: Bool)

    /// The number of globs that `list` can add to those of its query.
    let maxGlobs: Int
    /// Lists the IDs that the globs leave, in the order of their bytes: the first ones, or all.
    let list: (_ globs: [String], _ listsAll: Bool) async throws -> Run

    /// Globs that exclude IDs which are no numbers, so that these cannot fill a listing.
    private static let nonNumbers = ["!?*[^0-9]*", #"![^\-0-9]*"#, "!0?*", "!-0*", "!-"]

    /// Returns the smallest numbers above `last`. They may be none although others follow.
    func next(after last: Numeral?, upTo maxLength: Int? = nil) async throws -> Run {
        let longer = maxLength.map { ["!" + String(repeating: "?", count: $0 + 1) + "*"] } ?? []
        let smaller = last.flatMap { $0.isNegative ? nil : $0.exclusions } ?? []
        let globs = Self.nonNumbers + smaller + longer
        // The bound on the length needs one glob.
        guard Self.nonNumbers.count + smaller.count < maxGlobs else {
            return try await all(after: last)
        }
        let (found, isComplete) = try await list(globs, false)
        guard !isComplete else { return (Self.sorted(found, after: last), true) }
        // No listing has negative numbers in their order.
        guard let shortest = found.map(\.length).min(), !found[0].isNegative else {
            return try await all(after: last)
        }
        guard found.allSatisfy({ $0.length == shortest }) else {
            return (try await next(after: last, upTo: shortest).numbers, false)
        }
        let minLength = smaller.isEmpty ? 1 : last?.length ?? 1
        guard shortest > minLength else { return (found, false) }
        let shorter = try await next(after: last, upTo: shortest - 1).numbers
        return (shorter.isEmpty ? found : shorter, false)
    }

    private func all(after last: Numeral?) async throws -> Run {
        (Self.sorted(try await list([], true).numbers, after: last), true)
    }

    private static func sorted(_ numbers: [Numeral], after last: Numeral?) -> [Numeral] {
        numbers.filter { number in last.map { $0 < number } ?? true }.sorted()
    }
}

extension GrepvineID {
    /// Whether the bytes of each ID are those of an integer.
    static var isNumeric: Bool {
        if self is any BinaryInteger.Type { return true }
        return (self as? any RawRepresentable.Type)?.hasNumericRawValue ?? false
    }
}

extension RawRepresentable {
    fileprivate static var hasNumericRawValue: Bool {
        (RawValue.self as? any GrepvineID.Type)?.isNumeric ?? false
    }
}
