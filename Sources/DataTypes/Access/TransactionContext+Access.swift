import GrepvineDistCore

/// Applies the caller's permissions to what the front end cannot check in advance: the commands of
/// a script, and the keys that a listing finds.
extension TransactionContext {
    /// Returns the error for a command of a script that the caller may not run. Its keys have their
    /// database prefix.
    func refusal(ofScriptCommand command: ArgumentVector) -> CommandReply? {
        guard let permissions else { return nil }
        let definition: CommandDefinition
        do { definition = try Self.definition(of: command) } catch { return error.reply }
        guard let operation = definition.access.operation(command, database: database) else {
            return .error("ERR unknown subcommand of '\(definition.name)'")
        }
        return permissions.rights.denial(of: operation).map {
            .error("ERR ACL failure in script: " + $0.message(user: permissions.user))
        }
    }

    /// Returns the keys that match a pattern and that the named command may show to the caller.
    mutating func visibleKeys(
        matching pattern: [UInt8], to command: String
    ) throws(CommandFailure) -> [GrepvineKey] {
        try withListing(matching: pattern, for: command) { $0.keys }
    }

    /// Calls `body` with the current listing of those keys.
    mutating func withListing<Result>(
        matching pattern: [UInt8], for command: String, _ body: (inout VisibleKeys) -> Result
    ) throws(CommandFailure) -> Result {
        let scope = permissions?.rights.scope(for: CommandDefinition.rule(of: command))
        let glob = RedisGlob.simplified(pattern)
        if let text = RedisGlob.lengthError(glob) { throw .error(text) }
        let id = VisibleKeys.ID(selection: .matching(glob, database: database), command: command)
        var listing: VisibleKeys
        if let known = visibleListings.removeValue(forKey: id) {
            listing = known
        } else {
            let found = try keys(id.selection)
            let visible = found.filter { scope?.contains($0.bytes) != false }
            listing = VisibleKeys(visible, updateCount: toggledKeys.count)
        }
        for key in toggledKeys[listing.updateCount...] where scope?.contains(key.bytes) != false {
            listing.update(key, exists: id.selection.includes(key, currentValue(of: key)))
        }
        listing.updateCount = toggledKeys.count
        defer { visibleListings[id] = listing }
        return body(&listing)
    }
}
