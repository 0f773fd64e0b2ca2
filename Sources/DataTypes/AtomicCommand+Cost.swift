package import GrepvineDistCore

extension AtomicCommand {
    /// The work of a short command that can take long (docs/design/node.md).
    package enum Cost {
        /// The command copies its string, and pads it to at least this many bytes.
        case rewrite(minSize: Int)
        /// The command may search all chunks of a list, or a whole document.
        case search
    }

    /// The way in which a command's `Cost` follows from its arguments.
    enum Work { case rewrite, padToRange, padToBit, padToFields, search }

    /// Whether the command can be part of a batch (`init(batching:if:)`).
    package var isBatchable: Bool {
        !isScript && !isNoOp && !isCollectionRead && !isCompute && !isBatch && !hasComplexPath
    }

    /// Whether this is a JSON command that may read its document many times, as a filter, a union
    /// or a descendant segment can. Like a script, it can be slow on a small value.
    package var hasComplexPath: Bool {
        guard let definition, definition.work != nil,
            definition.access.rule.categories.contains(.json)
        else { return false }
        // A write has one path, which its operands follow.
        let text = arguments.dropFirst().prefix(definition.isWrite ? 1 : .max).joined()
        let dot = UInt8(ascii: ".")
        return text.count > 64 || text.contains { "?,".utf8.contains($0) }
            || zip(text, text.dropFirst()).contains { $0 == (dot, dot) }
    }

    /// Nil if the sizes of the command and of its reply show its cost.
    package var cost: Cost? {
        switch definition?.work {
        case .rewrite: return .rewrite(minSize: 0)
        case .padToRange:
            let count = arguments.last?.count ?? 0
            return .rewrite(minSize: count == 0 ? 0 : offset(at: 1) + count)
        case .padToBit: return .rewrite(minSize: offset(at: 1) / 8)
        case .padToFields:
            // The offset follows SET or INCRBY and a type.
            let writes = arguments.indices.filter {
                ["set", "incrby"].contains(
                    String(decoding: arguments[$0], as: UTF8.self).lowercased())
            }
            return .rewrite(minSize: writes.map { offset(at: $0 + 2) / 8 }.max() ?? 0)
        case .search: return .search
        case nil: return nil
        }
    }

    /// Parses an offset. `#N` counts fields of the type that precedes it, as in BITFIELD.
    private func offset(at index: Int) -> Int {
        func number(_ text: [UInt8]) -> Int { Int(max(0, min(Int64(decimal: text) ?? 0, 1 << 30))) }
        guard index < arguments.count else { return 0 }
        let text = arguments[index]
        guard text.first == UInt8(ascii: "#") else { return number(text) }
        return number(Array(text.dropFirst())) * number(Array(arguments[index - 1].dropFirst()))
    }
}
