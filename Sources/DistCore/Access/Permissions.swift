/// The compiled rights of a user or token.
package final class Permissions: Sendable {
    package let selectors: [Selector]
    package let isUnrestricted: Bool
    /// The keys on which a plain GET and a plain SET are allowed without an `Operation`.
    package let gettable: KeyScope
    package let settable: KeyScope

    package static let none = Permissions([Selector()])

    package init(_ selectors: [Selector]) {
        self.selectors = selectors
        isUnrestricted = selectors.contains(.unrestricted)
        gettable = Self.scope(of: selectors, .get, .read)
        settable = Self.scope(of: selectors, .set, .write)
    }

    /// Returns whether a plain GET of the stored key is allowed.
    package func allowsGet(_ key: RawSpan) -> Bool { isUnrestricted || gettable.contains(key) }

    /// Returns whether a plain SET of the stored key is allowed.
    package func allowsSet(_ key: RawSpan) -> Bool { isUnrestricted || settable.contains(key) }

    /// Returns why the operation is refused; nil if a selector allows it. Of several reasons, one
    /// about a key or channel is preferred to one about the command.
    package func denial(of operation: borrowing Operation) -> AccessDenial? {
        var reason = AccessDenial.command(operation.rule.name)
        for selector in selectors {
            guard let denial = selector.denial(of: operation) else { return nil }
            if case .command = reason { reason = denial }
        }
        return reason
    }

    /// Returns the keys that a command which names none may reveal or change; nil for all keys.
    package func scope(for rule: CommandRule, access: KeyAccess = .read) -> KeyScope? {
        guard !isUnrestricted else { return nil }
        let scope = Self.scope(of: selectors, rule, access)
        return scope.covers(.all) ? nil : scope
    }

    private static func scope(of selectors: [Selector], _ rule: CommandRule, _ access: KeyAccess)
        -> KeyScope
    {
        KeyScope(selectors.filter { $0.allows(rule) }.flatMap { $0.entries(granting: access) })
    }
}
