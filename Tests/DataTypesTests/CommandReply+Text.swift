import GrepvineDistCore

@testable import GrepvineDataTypes

extension CommandReply {
    /// Renders the reply for comparison in tests: elements are separated by spaces and null is `-`.
    func text(brackets: Bool = true) -> String {
        switch self {
        case .ok: return "OK"
        case .null: return "-"
        case .status(let text), .error(let text, _): return text
        case .integer(let number): return "\(number)"
        case .double(let number): return number.shortestText
        case .bytes(let bytes): return String(decoding: bytes, as: UTF8.self)
        case .array, .map, .pairs, .streams, .set, .packed, .byProtocol:
            let text = elements.map { $0.text(brackets: brackets) }.joined(separator: " ")
            return brackets ? "[\(text)]" : text
        }
    }
}

extension TransactionContext {
    /// The values of the keys that commands have accessed, added to those from before.
    func values(after old: [GrepvineKey: StoredValue?]) -> [GrepvineKey: StoredValue?] {
        old.merging(entries.map { ($0.key, $0.value) }) { $1 }
    }
}
