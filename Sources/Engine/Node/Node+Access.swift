package import GrepvineDistCore
package import GrepvineReplication
package import GrepvineServices

/// The front ends' entry points to `AccessControl`, which documents them.
extension Node {
    /// Whether connections have the rights of the `default` user without logging in.
    package var allowsAnonymousClients: Bool { access.anonymousEntry(context) != nil }

    package mutating func openCaller(_ origin: ConnectionOrigin, session: UInt64) -> Caller {
        let caller = access.openCaller(origin, session: session, &context)
        context.budget.setUser(caller.name, of: session)
        return caller
    }

    package mutating func logIn(_ caller: inout Caller, _ credentials: Credentials, _ id: RequestID)
        -> LoginResult
    {
        defer { context.budget.setUser(caller.name, of: caller.session) }
        return access.logIn(&caller, credentials, id, &context)
    }

    package mutating func completeLogin(_ caller: inout Caller) -> Failure? {
        defer { context.budget.setUser(caller.name, of: caller.session) }
        return access.completeLogin(&caller, &context)
    }

    package mutating func revalidate(_ caller: inout Caller) -> Bool {
        access.revalidate(&caller, &context)
    }

    package mutating func authorize(
        _ caller: inout Caller, _ operation: @autoclosure () -> Operation,
        in scene: String = "toplevel", isRepeated: Bool = false
    ) -> AccessDenial? {
        access.authorize(&caller, operation(), in: scene, isRepeated: isRepeated, &context)
    }

    /// Starts a request that the front end has authorised with `request.rule`, and audits it. The
    /// response is `.access` or a failure.
    ///
    /// - Parameter knownCommands: Tells whether a name is that of a command or subcommand.
    package mutating func submit(
        _ request: AccessRequest, by caller: Caller, _ id: RequestID,
        knownCommands: (String) -> Bool
    ) {
        guard topology != nil else { return context.reply(.failure(notReadyFailure), to: id) }
        do throws(Failure) {
            let change = try access.begin(
                request, by: caller, id, isCommand: { knownCommands($0) || Role.mentions($0) },
                &context)
            if let change { propose(change) }
        } catch {
            context.reply(.failure(error), to: id)
        }
    }

    mutating func propose(_ pending: AccountChangeQueue.Pending) {
        rebalancer.submit(.accounts(pending.change, id: pending.id), &context)
        stepRebalance()
        dispatchEvents()
    }
}
