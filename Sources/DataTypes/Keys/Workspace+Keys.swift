import GrepvineDistCore

/// The multi-key commands that set, rename, copy or move keys of any type.
extension Workspace {
    static let keyCommands: [ProgramCommand] = [
        ProgramCommand(
            "msetnx", -3, (1, -1, 2), "string", "Sets several keys atomically, only if none of them exists."
        ) {
            (space, words) throws(OperationError) in
            try words.areInPairs()
            var isFree = true
            for index in stride(from: 1, to: words.count, by: 2) {
                if try space.value(of: try words[index]) != nil { isFree = false }
            }
            if isFree { try setAll(&space, words) }
            return .flag(isFree)
        },
        ProgramCommand("rename", 3, (1, 2, 1), "generic", "Renames a key, overwriting the destination.") {
            (space, words) throws(OperationError) in
            try move(&space, words)
            return .ok
        },
        ProgramCommand(
            "renamenx", 3, (1, 2, 1), "generic", "Renames a key only if the destination does not exist."
        ) {
            (space, words) throws(OperationError) in
            guard try space.value(of: try words[1]) != nil else { throw noSuchKey }
            guard try space.value(of: try words[2]) == nil else { return .flag(false) }
            try move(&space, words)
            return .flag(true)
        },
        ProgramCommand("copy", -3, (1, 2, 1), "generic", "Copies the value of a key to another key.") {
            (space, words) throws(OperationError) in
            var target = try words[2]
            var isReplacing = false
            var place = 3
            while place < words.count {
                switch try words.option(place) {
                case "REPLACE": isReplacing = true
                case "DB":
                    place += 1
                    target = try key(target, movedTo: try words[place])
                default: throw .syntax
                }
                place += 1
            }
            return .flag(try copy(&space, from: try words[1], to: target, isReplacing))
        },
        ProgramCommand("move", 3, (1, 1, 1), "generic", "Moves a key to another database.") {
            (space, words) throws(OperationError) in
            let source = try words[1]
            let target = try key(source, movedTo: try words[2])
            guard try copy(&space, from: source, to: target, false) else { return .flag(false) }
            try space.set(source, to: nil)
            return .flag(true)
        },
    ]

    private static func key(
        _ key: [UInt8], movedTo database: [UInt8]
    ) throws(OperationError) -> [UInt8] {
        guard let moved = Database.key(key, movedTo: Int64(decimal: database)) else {
            throw OperationError(text: "ERR DB index is out of range")
        }
        return moved
    }

    /// Copies a value. Returns false if the source does not exist, or if the destination exists and
    /// `isReplacing` is false.
    private static func copy(
        _ space: inout Workspace, from source: [UInt8], to target: [UInt8], _ isReplacing: Bool
    ) throws(OperationError) -> Bool {
        guard source != target else {
            throw OperationError(text: "ERR source and destination objects are the same")
        }
        let value = try space.value(of: source)
        let isFree = try space.value(of: target) == nil
        guard value != nil, isFree || isReplacing else { return false }
        try space.set(target, to: value)
        return true
    }

    private static let noSuchKey = OperationError(text: "ERR no such key")

    private static func move(_ space: inout Workspace, _ words: Arguments) throws(OperationError) {
        let value = try space.value(of: try words[1])
        guard value != nil else { throw noSuchKey }
        try space.set(try words[1], to: nil)
        try space.set(try words[2], to: value)
    }
}
