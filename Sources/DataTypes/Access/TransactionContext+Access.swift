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
        let id = try listingID(pattern, command)
        return try withListing(id, window: nil) { $0.keys }
    }

    /// The factor by which each window of a scan exceeds the one before. Every window makes the
    /// transaction run again, so a loop over all keys takes linear time only if they grow.
    private static let windowGrowth = 8

    /// Returns a page of SCAN and the next cursor. It lists no more keys than the page needs, unless
    /// the transaction has asked for pages before.
    mutating func page(
        matching pattern: [UInt8], from start: ScanPosition, count: Int
    ) throws(CommandFailure) -> (keys: [GrepvineKey], next: ScanPosition?) {
        let id = try listingID(pattern, "scan")
        var window =
            visibleListings[id]?.window
            ?? KeySelection.Window(from: start.partition, minKeys: count)
        while true {
            if window.first <= start.partition {
                let page = try withListing(id, window: window) {
                    $0.page(from: start, count: count)
                }
                guard let end = end(of: id.selection(in: window)) else { return page }
                if let next = page.next, next.partition < end { return page }
            }
            let grown = min(window.minKeys, .max / Self.windowGrowth) * Self.windowGrowth
            window = KeySelection.Window(from: start.partition, minKeys: max(count, grown))
        }
    }

    private func listingID(_ pattern: [UInt8], _ command: String) throws(CommandFailure)
        -> VisibleKeys.ID
    {
        let glob = RedisGlob.simplified(pattern)
        if let text = RedisGlob.lengthError(glob) { throw .error(text) }
        return VisibleKeys.ID(pattern: glob, database: database, command: command)
    }

    /// Calls `body` with the current listing of the keys that a command may show to the caller.
    private mutating func withListing<Result>(
        _ id: VisibleKeys.ID, window: KeySelection.Window?, _ body: (inout VisibleKeys) -> Result
    ) throws(CommandFailure) -> Result {
        let scope = permissions?.rights.scope(for: CommandDefinition.rule(of: id.command))
        let selection = id.selection(in: window)
        var listing: VisibleKeys
        if let known = visibleListings.removeValue(forKey: id), known.window == window {
            listing = known
        } else {
            let visible = try keys(selection).filter { scope?.contains($0.bytes) != false }
            listing = VisibleKeys(visible, in: window, updateCount: toggledKeys.count)
        }
        for key in toggledKeys[listing.updateCount...] where scope?.contains(key.bytes) != false {
            listing.update(key, exists: selection.includes(key, currentValue(of: key)))
        }
        listing.updateCount = toggledKeys.count
        defer { visibleListings[id] = listing }
        return body(&listing)
    }
}
