package import GrepvineDistCore

extension AtomicCommand {
    /// The work of a short command that can take long (design decision 0132).
    package enum Cost {
        /// The command copies its string, and pads it to at least this many bytes.
        case rewrite(minSize: Int)
        /// The command may search all chunks of a list, or a whole document.
        case search
    }

    /// Nil if the sizes of the command and of its reply show its cost.
    package var cost: Cost? {
        // Comparing the first letter keeps this cheap for other commands.
        switch Unicode.Scalar(name.utf8.first ?? 0) {
        case "a" where name == "append": return .rewrite(minSize: 0)
        case "s" where name == "setrange":
            let count = arguments.last?.count ?? 0
            return .rewrite(minSize: count == 0 ? 0 : offset(at: 1) + count)
        case "s" where name == "setbit": return .rewrite(minSize: offset(at: 1) / 8)
        case "b" where name == "bitfield":
            // The offset follows SET or INCRBY and a type.
            let writes = arguments.indices.filter {
                ["set", "incrby"].contains(
                    String(decoding: arguments[$0], as: UTF8.self).lowercased())
            }
            return .rewrite(minSize: writes.map { offset(at: $0 + 2) / 8 }.max() ?? 0)
        case "j" where name.hasPrefix("json."): return mayWrite ? .rewrite(minSize: 0) : .search
        case "l" where name == "lrem" || name == "linsert" || name == "lpos": return .search
        default: return nil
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
