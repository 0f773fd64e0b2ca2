import GrepvineDistCore

extension Record {
    /// Returns a record of about 1 KB that compresses well. Its version grows with `number`.
    static func sample(_ number: Int, generation: Int = 1) -> Record {
        let text = String(repeating: "order \(number) is paid and on its way; ", count: 30)
        return Record(
            key: GrepvineKey("key-\(number)"), version: .at(UInt64(generation << 20 + number)),
            value: Array(text.utf8))
    }
}
