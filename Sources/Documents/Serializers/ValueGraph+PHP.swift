/// PHP's data model, shared by `serialize` and igbinary. `items` alternates keys and values.
extension ValueGraph {
    /// Returns an array if the keys count up from 0, and otherwise a map, as `json_encode` does.
    func phpArray(_ items: [ID]) -> Value {
        let positions = 0..<items.count / 2
        let isList = positions.allSatisfy { self[items[2 * $0]].bytes.elementsEqual("\($0)".utf8) }
        return isList ? .array(positions.map { items[2 * $0 + 1] }) : .map(items)
    }

    /// Returns an object's properties, without the prefix `\0*\0` or `\0Class\0` of their names.
    mutating func phpObject(_ items: [ID], className: ArraySlice<UInt8>) throws(TranscodingError)
        -> Value
    {
        // Symfony's `ValueWrapper` has a name of one byte. The first member is the cached value.
        if className == [0xa9], !items.isEmpty { return .alias(items[1]) }
        var items = items
        for index in stride(from: 0, to: items.count, by: 2) {
            let name = self[items[index]].bytes
            guard name.first == 0, let end = name.lastIndex(of: 0) else { continue }
            items[index] = try add(.string(name[(end + 1)...]))
        }
        return .map(items)
    }

    /// Returns the cached value if `root` is Symfony's array of one member, keyed by the expiry.
    func removingSymfonyWrapper(from root: ID) -> ID {
        let items = self[root].items
        guard self[root].kind == .map, items.count == 2 else { return root }
        let key = self[items[0]].bytes
        return key.count == 10 && key.first == 0x9d && key.last == 0x5f ? items[1] : root
    }
}
