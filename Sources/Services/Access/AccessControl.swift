package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineTransport

/// The outcome of `Node.logIn`.
package enum LoginResult: Hashable, Sendable {
    case accepted
    case refused(GrepvineError)
    /// A response to the request follows. Unless it is a failure, the front end then calls
    /// `Node.completeLogin`.
    case pending
}

/// The component that knows the users and tokens, and decides who a connection is
/// (docs/design/front-ends.md).
package struct AccessControl {
    package private(set) var table = AccountTable()
    package var log = AccessLog()
    private var logins = LoginQueue()
    package var changes = AccountChangeQueue()
    /// The account of each connection that counts towards a limit, and their number by account.
    private var sessions: [UInt64: String] = [:]
    private var connectionCounts: [String: Int] = [:]
    private var nextExpiry: GrepvineTime?

    package init() {}

    /// Returns a user, for ACL GETUSER.
    package func user(named name: String) -> Account? {
        table.entries[name].flatMap { $0.account.isToken ? nil : $0.account }
    }

    /// All users, sorted by name.
    package var users: [Account] { table.sorted.filter { !$0.isToken } }

    /// Loads the accounts of a topology that was just adopted.
    package mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard new.settings.accounts != old?.settings.accounts ?? [:] else { return }
        table.load(new.settings.accounts, now: context.now.instant)
        logins.forgetPasswords(notIn: table)
        announceChange(context)
    }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        expireAndRelease(context)
    }

    /// Expires tokens and answers the logins that were delayed.
    private mutating func expireAndRelease(_ context: NodeContext) {
        if let nextExpiry, nextExpiry <= context.now.wall { announceChange(context) }
        logins.release(table, &log, context)
    }

    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        release(session)
        logins.cancel(session)
    }

    /// Continues the login whose task has finished, or returns the change that it has completed.
    package mutating func handle(_ result: CredentialTask.Result, _ context: NodeContext)
        -> AccountChangeQueue.Pending?
    {
        if let change = changes.complete(with: result, context) { return change }
        logins.finish(result, table, context)
        expireAndRelease(context)
        return nil
    }

    private mutating func announceChange(_ context: NodeContext) {
        nextExpiry = table.nextExpiry(after: context.now.wall)
        context.perform(.accessChanged)
    }

    /// The `default` user, if connections have its rights without logging in.
    package func anonymousEntry(_ context: NodeContext) -> AccountTable.Entry? {
        guard !context.configuration.requiresAuthentication,
            let entry = table.active(Account.defaultName, at: context.now.wall),
            entry.account.acceptsAnyPassword
        else { return nil }
        return entry
    }

    /// Gives the caller the rights of an account, unless that has too many connections.
    private mutating func admit(
        _ caller: inout Caller, as entry: AccountTable.Entry, by proof: Caller.Proof
    )
        -> GrepvineError?
    {
        let name = entry.account.name
        if sessions[caller.session] != name {
            if let limit = entry.account.limits.connections,
                connectionCounts[name, default: 0] >= limit
            {
                return GrepvineError.notApplied(
                    .rateLimited,
                    "user \(name) has reached its limit of \(limit.counted("connection"))"
                        + " to this node")
            }
            release(caller.session)
            sessions[caller.session] = name
            connectionCounts[name, default: 0] += 1
        }
        caller.assume(entry, by: proof)
        return nil
    }

    /// Stops counting a connection towards its account's limit.
    private mutating func release(_ session: UInt64) {
        guard let name = sessions.removeValue(forKey: session) else { return }
        guard let count = connectionCounts[name] else {
            invariantFailure("\(name) has no connection")
        }
        connectionCounts[name] = count > 1 ? count - 1 : nil
    }
}

/// Authentication and authorisation, for all front ends.
extension AccessControl {
    /// Returns the caller of a new connection. It is authenticated if its certificate names a
    /// user, or if the node serves anonymous clients.
    package mutating func openCaller(
        _ origin: ConnectionOrigin, session: UInt64, _ context: NodeContext
    ) -> Caller {
        var caller = Caller(origin: origin, session: session)
        release(session)
        switch origin.certificate {
        case .node: caller.assume(.builtIn(Account.nodeName), by: .builtIn)
        case .user(Account.administratorName):
            caller.assume(.builtIn(Account.administratorName), by: .builtIn)
        case .user(let name):
            guard let entry = table.active(name, at: context.now.wall), entry.encoded != nil,
                !entry.account.isToken
            else { break }
            _ = admit(&caller, as: entry, context)
            return caller
        case nil: break
        }
        if !caller.isAuthenticated, let entry = anonymousEntry(context) {
            _ = admit(&caller, as: entry, by: .anonymous(isProvisional: context.topology == nil))
        }
        return caller
    }

    /// Checks a password or token. A caller keeps its identity if the login fails.
    package mutating func logIn(
        _ caller: inout Caller, _ credentials: Credentials, _ id: RequestID, _ context: NodeContext
    )
        -> LoginResult
    {
        let digest = SHA256.digest(of: credentials.secret)
        var name = credentials.user.flatMap { $0.isEmpty ? nil : $0 } ?? Account.defaultName
        var entry = table.active(name, at: context.now.wall)
        if entry?.account.isToken == true { entry = nil }
        let isOpen =
            name == Account.defaultName && credentials.tokenID == nil
            && anonymousEntry(context) != nil
        guard context.topology != nil || isOpen else { return .refused(Self.usersUnknown) }
        if name == Account.defaultName, let token = credentials.tokenID {
            entry = table.active(Account.tokenPrefix + token, at: context.now.wall)
            if let entry, entry.account.secretDigest == digest {
                return accept(&caller, as: entry, context)
            }
            name = ""
            entry = nil
        } else if let entry, entry.account.acceptsAnyPassword,
            !context.configuration.requiresAuthentication
        {
            guard context.topology == nil else { return accept(&caller, as: entry, context) }
            // The cluster may turn out to have a password, which then ends this login.
            return admit(&caller, as: entry, by: .anonymous(isProvisional: true))
                .map(LoginResult.refused) ?? .accepted
        }
        // Longer names do not exist, and need not be remembered in full.
        let source = LoginQueue.Source(
            host: caller.origin.host, user: String(decoding: name.utf8.prefix(256), as: UTF8.self))
        let result = logins.begin(
            source, digest: digest, for: entry?.account, address: caller.origin.address, id,
            context)
        guard result == .accepted, let entry else { return result }
        return accept(&caller, as: entry, context)
    }

    /// Completes a pending login that was answered with success. Returns a failure if the user has
    /// too many connections, or was removed meanwhile.
    package mutating func completeLogin(_ caller: inout Caller, _ context: NodeContext)
        -> GrepvineError?
    {
        guard let login = logins.accepted.removeValue(forKey: caller.session),
            let entry = table.active(login.name, at: context.now.wall),
            entry.account.generation == login.generation
        else { return LoginQueue.wrongCredentials }
        guard case .refused(let failure) = accept(&caller, as: entry, context) else { return nil }
        return failure
    }

    /// Returns the failure for a caller that `authorize` has refused.
    package func failure(
        for denial: AccessDenial, of caller: Caller, _ context: NodeContext
    ) -> GrepvineError {
        let awaitsUser =
            context.topology == nil && !caller.isAuthenticated && caller.origin.certificate != nil
        return awaitsUser ? Self.usersUnknown : denial.failure(user: caller.name)
    }

    /// A node without a topology cannot tell valid credentials from wrong ones. Clients retry after
    /// this failure, whereas they give up on credentials that are called wrong.
    private static let usersUnknown = GrepvineError.notApplied(
        .notReady, "this node has not joined a cluster yet, so it cannot check credentials")

    /// Decides whether the caller may perform the operation, and records a refusal. Every front end
    /// calls it before it acts on a request (rule U1).
    ///
    /// - Parameters:
    ///   - scene: The context for ACL LOG: `toplevel`, `multi` or `lua`.
    ///   - isRepeated: Whether the request was counted towards the rate limit before, as at EXEC.
    /// - Returns: The reason for refusing; nil if the operation is allowed.
    @inline(__always)
    package mutating func authorize(
        _ caller: inout Caller, _ operation: @autoclosure () -> Operation,
        in scene: String, isRepeated: Bool, _ context: NodeContext
    ) -> AccessDenial? {
        if caller.isUnrestricted { return nil }
        guard caller.isAuthenticated else { return .unauthenticated }
        if let denial = caller.permissions.denial(of: operation()) {
            record(denial, of: caller, in: scene, context)
            return denial
        }
        guard !isRepeated, let budget = caller.budget, !budget.take(now: context.now.instant) else {
            return nil
        }
        context.metrics.access.limitedRequests += 1
        return .rateLimited(budget.rate)
    }

    /// Counts a refusal and adds it to ACL LOG.
    package mutating func record(
        _ denial: AccessDenial, of caller: Caller, in scene: String, _ context: NodeContext
    ) {
        let entry: (reason: String, object: [UInt8])
        switch denial {
        case .command(let name): entry = ("command", Array(name.utf8))
        case .database: entry = ("database", [])
        case .key(let key): entry = ("key", key)
        case .channel(let channel): entry = ("channel", channel)
        case .unauthenticated, .rateLimited: return
        }
        context.metrics.access.deniedRequests += 1
        log.record(
            entry.reason, entry.object, context: scene, user: caller.name,
            address: caller.origin.address, at: context.now.wall)
    }

    /// Gives the caller the current rights of its account. Returns false if that was removed,
    /// disabled or has expired; the front end then closes the connection (rule U2).
    package mutating func revalidate(_ caller: inout Caller, _ context: NodeContext) -> Bool {
        var entry = table.active(caller.name, at: context.now.wall)
        switch caller.proof {
        case .none, .builtIn: return true
        case .anonymous(let isProvisional):
            if isProvisional { entry = anonymousEntry(context) }
        case .account(let generation):
            if entry?.account.generation != generation { entry = nil }
        }
        guard let entry else {
            context.metrics.access.revokedConnections += 1
            release(caller.session)
            caller = Caller(origin: caller.origin, session: caller.session)
            return false
        }
        invariant(
            entry.account.isEnabled && entry.account.expiry.map { context.now.wall < $0 } != false,
            rule: "U2",
            "a connection keeps the rights of the inactive account \(entry.account.name)")
        caller.assume(entry, by: caller.proof)
        return true
    }

    private mutating func accept(
        _ caller: inout Caller, as entry: AccountTable.Entry, _ context: NodeContext
    )
        -> LoginResult
    {
        if let failure = admit(&caller, as: entry, context) { return .refused(failure) }
        context.metrics.access.logins += 1
        return .accepted
    }

    private mutating func admit(
        _ caller: inout Caller, as entry: AccountTable.Entry, _ context: NodeContext
    ) -> GrepvineError? {
        let proof = Caller.Proof.account(generation: entry.account.generation)
        let failure = admit(&caller, as: entry, by: proof)
        if failure != nil { context.metrics.access.limitedRequests += 1 }
        return failure
    }
}

extension NodeContext {
    /// Logs an administrative action with its user. `action` must hold no secret.
    package func audit(_ action: String, by caller: Caller) {
        log(
            .info, "audit",
            [
                "user": .text(caller.name), "address": .text(caller.origin.address),
                "action": .text(String(action.prefix(512))),
            ])
    }
}

/// Listing and changing the cluster's users and tokens.
extension AccessControl {
    /// Starts a request and audits it. Returns the change if it can be proposed at once, because it
    /// has no secret to hash.
    package mutating func begin(
        _ request: AccessRequest, by caller: Caller, _ id: RequestID, isCommand: (String) -> Bool,
        _ context: NodeContext
    ) throws(GrepvineError) -> AccountChangeQueue.Pending? {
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
                throw .notApplied(.badRequest, "The 'default' user cannot be removed")
            }
            let known = Set(names).filter { table.entries[$0] != nil }.sorted()
            pending.change.action = .delete(names)
            pending.report.changedCount = known.count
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
        context.perform(.credentials(CredentialTask(id: pending.id, inputs: inputs)))
        return nil
    }

    private func accountList(_ context: NodeContext) -> AccessReport {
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

    private static func validate(userName name: String) throws(GrepvineError) {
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
    ) throws(GrepvineError) -> [AccountChangeQueue.Draft] {
        try Self.checkSize(of: rules)
        var user = self.user(named: name) ?? Account(name: name)
        let stored = user.passwords
        var drafts: [AccountChangeQueue.Draft] = []
        var added: [[UInt8]: Int] = [:]
        for rule in Account.joiningSelectors(rules) {
            guard let sign = rule.utf8.first, "<>#!".utf8.contains(sign) else {
                do { try user.apply(rule, isCommand: isCommand) } catch {
                    throw GrepvineError(error)
                }
                drafts.append(.ready(.rule(rule)))
                continue
            }
            let text = Array(rule.utf8.dropFirst())
            let adds = ">#".utf8.contains(sign)
            let digest =
                "<>".utf8.contains(sign)
                ? SHA256.digest(of: text)
                : [UInt8](hexadecimal: String(decoding: text, as: UTF8.self))
            guard let digest, digest.count == 32 else {
                throw GrepvineError(RuleError(rule, "A password hash has 64 hexadecimal digits"))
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
        _ rules: [String], _ lifetime: Duration?, _ comment: String, at time: GrepvineTime,
        isCommand: (String) -> Bool
    ) throws(GrepvineError) -> Account {
        try Self.checkSize(of: rules)
        guard lifetime.map({ $0 > .zero }) ?? true else {
            throw ClusterView.refusal("the lifetime of a token must be positive")
        }
        guard comment.utf8.count <= 256 else {
            throw ClusterView.refusal("a token's comment is limited to 256 bytes", .tooLarge)
        }
        var token = Account(name: Account.tokenPrefix)
        for rule in Account.joiningSelectors(rules) {
            do { try token.apply(rule, isCommand: isCommand) } catch {
                throw GrepvineError(error)
            }
        }
        token.expiry = lifetime.map { time + $0 }
        token.comment = comment
        return token
    }

    private static func checkSize(of rules: [String]) throws(GrepvineError) {
        guard rules.reduce(0, { $0 + $1.utf8.count + 1 }) > AccountChange.maxAccountSize else {
            return
        }
        throw ClusterView.refusal(
            "the rules are limited to \(AccountChange.maxAccountSize) bytes", .tooLarge)
    }
}
