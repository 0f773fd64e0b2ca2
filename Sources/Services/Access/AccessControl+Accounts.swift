package import GrepvineDistCore
package import GrepvineReplication
import GrepvineTransport

/// Listing and changing the cluster's users and tokens.
extension AccessControl {
    /// Starts a request and audits it. Returns the change if it can be proposed at once, because it
    /// has no secret to hash.
    package mutating func begin(
        _ request: AccessRequest, by caller: Caller, _ id: RequestID, isCommand: (String) -> Bool,
        _ context: inout NodeContext
    ) throws(Failure) -> AccountChangeQueue.Pending? {
        let author = AccountChange.Author(
            name: caller.name, encoded: table.entries[caller.name]?.encoded)
        var pending = AccountChangeQueue.Pending(
            id: context.nextID(), request: id,
            change: AccountChange(
                action: .delete([]), author: caller.proof == .builtIn ? nil : author,
                time: context.now.wall
            )
        )
        pending.report.changedCount = 1
        var inputs: [CredentialTask.Input] = []
        let action: String
        switch request {
        case .list:
            context.reply(.access(accountList(context)), to: id)
            return nil
        case .setUser(let name, let rules, let mustBeNew):
            try Self.validate(userName: name)
            pending.drafts = try drafts(of: rules, for: name, inputs: &inputs, isCommand: isCommand)
            pending.change.action = .setUser(name, [], mustBeNew: mustBeNew)
            let shown = rules.map {
                $0.utf8.contains(where: "<>#!".utf8.contains) ? "(hidden)" : $0
            }
            action = "set user \(name): " + shown.joined(separator: " ")
        case .deleteUsers(let names):
            for name in names { try Self.validate(userName: name) }
            guard !names.contains(Account.defaultName) else {
                throw Failure(.badRequest, "The 'default' user cannot be removed")
            }
            let known = Set(names).filter { table.entries[$0] != nil }.sorted()
            (pending.change.action, pending.report.changedCount) = (.delete(names), known.count)
            action = "delete users: " + known.joined(separator: " ")
        case .createToken(let rules, let lifetime, let comment):
            let token = try draftToken(
                rules, lifetime, comment, at: context.now.wall, isCommand: isCommand)
            pending.change.action = .addToken(token)
            action = "create token: " + token.permissionRules.joined(separator: " ")
        case .revokeToken(let text):
            // The whole token is accepted in place of its ID, and must not be repeated.
            let token = Credentials(secret: Array(text.utf8)).tokenID ?? text
            guard table.entries[Account.tokenPrefix + token] != nil else {
                throw ClusterView.refusal("no token has this ID")
            }
            pending.change.action = .delete([Account.tokenPrefix + token])
            action = "revoke token \(token)"
        }
        try changes.append(pending)
        context.audit(action, by: caller)
        if case .delete = pending.change.action { return pending }
        context.effects.append(.credentials(CredentialTask(id: pending.id, inputs: inputs)))
        return nil
    }

    private func accountList(_ context: borrowing NodeContext) -> AccessReport {
        var report = AccessReport()
        // Where authentication is required, nobody can log in as the unchanged default user.
        let hidesDefault =
            context.configuration.requiresAuthentication
            && table.entries[Account.defaultName]?.encoded == nil
        report.users = users.filter { !hidesDefault || $0.name != Account.defaultName }
            .map(AccessReport.Entry.init)
        report.tokens = table.sorted.filter(\.isToken).map(AccessReport.Entry.init)
        return report
    }

    private static func validate(userName name: String) throws(Failure) {
        guard (1...128).contains(name.utf8.count), name.utf8.allSatisfy({ (33..<127).contains($0) })
        else {
            throw ClusterView.refusal("a user name has 1 to 128 ASCII characters, without spaces")
        }
        guard name != Account.administratorName, name != Account.nodeName,
            !name.hasPrefix(Account.tokenPrefix), !name.hasPrefix(Credentials.tokenPrefix)
        else {
            throw ClusterView.refusal(
                "the names admin and node, and those that start with token: or gvt_, are reserved")
        }
    }

    /// Checks the rules against the user as this node knows it, and lists the passwords to hash.
    private func drafts(
        of rules: [String], for name: String, inputs: inout [CredentialTask.Input],
        isCommand: (String) -> Bool
    ) throws(Failure) -> [AccountChangeQueue.Draft] {
        try Self.checkSize(of: rules)
        var user = self.user(named: name) ?? Account(name: name)
        let stored = user.passwords
        var drafts: [AccountChangeQueue.Draft] = []
        var added: [[UInt8]: Int] = [:]
        for rule in Account.joiningSelectors(rules) {
            guard let sign = rule.utf8.first, "<>#!".utf8.contains(sign) else {
                do { try user.apply(rule, isCommand: isCommand) } catch { throw Failure(error) }
                drafts.append(.ready(.rule(rule)))
                continue
            }
            let (text, adds) = (Array(rule.utf8.dropFirst()), ">#".utf8.contains(sign))
            let digest =
                "<>".utf8.contains(sign)
                ? SHA256.digest(of: text)
                : [UInt8](hexadecimal: String(decoding: text, as: UTF8.self))
            guard let digest, digest.count == 32 else {
                throw Failure(RuleError(rule, "A password hash has 64 hexadecimal digits"))
            }
            if let listed = stored.first(where: { $0.hash == digest }) {
                drafts.append(
                    .ready(adds ? .addPassword(new: listed, known: []) : .removePassword([listed])))
            } else if let index = added[digest] {
                drafts.append(.password(index..<index + stored.count + 1, adds: adds))
            } else {
                guard added.count < AccountChange.maxPasswords * 2 else {
                    throw ClusterView.refusal("the rules name too many passwords", .tooLarge)
                }
                added[digest] = inputs.count
                drafts.append(.password(inputs.count..<inputs.count + stored.count + 1, adds: adds))
                inputs += (stored.map(\.salt) + [nil]).map { .init(digest: digest, salt: $0) }
            }
        }
        return drafts
    }

    private func draftToken(
        _ rules: [String], _ lifetime: Duration?, _ comment: String, at time: WallTime,
        isCommand: (String) -> Bool
    ) throws(Failure) -> Account {
        try Self.checkSize(of: rules)
        guard lifetime.map({ $0 > .zero }) ?? true else {
            throw ClusterView.refusal("the lifetime of a token must be positive")
        }
        guard comment.utf8.count <= 256 else {
            throw ClusterView.refusal("a token's comment is limited to 256 bytes", .tooLarge)
        }
        var token = Account(name: Account.tokenPrefix)
        for rule in Account.joiningSelectors(rules) {
            do { try token.apply(rule, isCommand: isCommand) } catch { throw Failure(error) }
        }
        (token.expiry, token.comment) = (lifetime.map { time + $0 }, comment)
        return token
    }

    private static func checkSize(of rules: [String]) throws(Failure) {
        guard rules.reduce(0, { $0 + $1.utf8.count + 1 }) > AccountChange.maxAccountSize else {
            return
        }
        throw ClusterView.refusal(
            "the rules are limited to \(AccountChange.maxAccountSize) bytes", .tooLarge)
    }
}
