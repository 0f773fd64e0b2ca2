package import GrepvineDistCore

/// Finds the position of a command in a table by its ID. A request needs several lookups, for which
/// the SipHash of `Dictionary` is too slow.
package struct CommandIndex: Sendable {
    private static var slotBits: Int { 10 }

    /// A hash table with linear probing.
    private var slots = [(id: CommandID, position: Int)?](repeating: nil, count: 1 << slotBits)

    package init(_ commands: [CommandDefinition]) {
        precondition(commands.count < slots.count, "\(commands.count) commands fill the index")
        for (position, command) in commands.enumerated() {
            let slot = slot(for: command.id)
            precondition(command.id.isValid && slots[slot] == nil, "\(command.name) has no own ID")
            slots[slot] = (command.id, position)
        }
    }

    package func position(of id: CommandID) -> Int? { slots[slot(for: id)]?.position }

    private func slot(for id: CommandID) -> Int {
        var slot = Int(id.spread >> (64 - Self.slotBits))
        while let entry = slots[slot], entry.id != id { slot = (slot + 1) % (1 << Self.slotBits) }
        return slot
    }
}
