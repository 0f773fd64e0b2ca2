import Grepvine
import GrepvineDistCore
import GrepvineJSON

/// The commands that manage the cluster's users and tokens.
extension Command {
    private static let confirmationHelp =
        "The change applies to all nodes. Exit code 3 means that it is stored, but that the nodes"
        + " named on standard error have not confirmed it; they apply it when they reconnect."

    package static let userAdd = Command(
        "user add", arguments: "NAME", summary: "Create a user for the whole cluster.",
        details: [
            "Give the user a --role, --rules, or both. The password comes from --password-file, the"
                + " terminal or standard input. To run this command as a user yourself, set"
                + " GREPVINE_PASSWORD.", confirmationHelp,
        ]
    ) { invocation in
        let values = invocation.values
        let extra = (values[.rules] ?? "").split(separator: " ").map(String.init)
        try require(values.isSet(.role) || !extra.isEmpty, "--role or --rules is required")
        var rules = try ["on"] + invocation.grantedRules() + extra
        if !values[.certificateOnly] {
            rules.append(">" + (try CredentialLoader.newPassword(values, invocation.console)))
        } else if values.isSet(.newPasswordFile) {
            throw CommandError("--certificate-only and --password-file cannot be used together")
        }
        let name = "\(invocation.arguments[0])"
        let report = try await invocation.send(.setUser(name: name, rules: rules, mustBeNew: true))
        return invocation.finish(report, "added user \(name)") { $0.member("user", name) }
    }

    package static let userList = Command(
        "user list", summary: "List the users and their ACL rules."
    ) {
        invocation in
        let users = try await invocation.send(.list).users
        invocation.print([["user", "rules"]] + users.map { [$0.name, $0.rules] }) { json in
            json.objects("users", of: users) { $0.members(of: $1, except: ["expiry", "comment"]) }
        }
        return .success
    }

    package static let userRemove = Command(
        "user remove", arguments: "NAME", summary: "Remove a user and close its connections.",
        details: ["Exit code 1 means that there is no such user.", confirmationHelp]
    ) { invocation in
        let name = "\(invocation.arguments[0])"
        let report = try await invocation.send(.deleteUsers([name]))
        try require(report.changedCount > 0, "no user \(name)", .negative)
        return invocation.finish(report, "removed user \(name)") { $0.member("user", name) }
    }

    package static let tokenCreate = Command(
        "token create", summary: "Create a token and print it.",
        details: [
            "Prints only the token to standard output, and its ID to standard error. The token"
                + " cannot be shown again.", confirmationHelp,
        ]
    ) { invocation in
        let values = invocation.values
        try require(values.isSet(.role), "--role is required")
        let report = try await invocation.send(
            .createToken(
                rules: try invocation.grantedRules(), lifetime: values[.tokenLifetime],
                comment: values[.comment] ?? ""))
        guard let entry = report.tokens.first else {
            throw CommandError("the node's response holds no token")
        }
        if !values[.json] {
            invocation.console.warn(
                "created token \(entry.name);"
                    + " expires: \(entry.expiry?.rfc3339 ?? "never")"
            )
        }
        return invocation.finish(report, report.token) { json in
            json.member("token", report.token)
            entry.writeToken(to: &json)
        }
    }

    package static let tokenList = Command(
        "token list", summary: "List the IDs, expiry times and ACL rules of the tokens."
    ) { invocation in
        let tokens = try await invocation.send(.list).tokens
        let rows = tokens.map { [$0.name, $0.expiry?.rfc3339 ?? "never", $0.comment, $0.rules] }
        invocation.print([["id", "expires", "comment", "rules"]] + rows) { json in
            json.objects("tokens", of: tokens) { json, token in token.writeToken(to: &json) }
        }
        return .success
    }

    package static let tokenRevoke = Command(
        "token revoke", arguments: "ID", summary: "Revoke a token and close its connections.",
        details: ["The token itself is accepted in place of its ID.", confirmationHelp]
    ) { invocation in
        let argument = invocation.arguments[0]
        let id = Credentials(secret: argument.bytes).tokenID ?? "\(argument)"
        let report = try await invocation.send(.revokeToken(id: id))
        return invocation.finish(report, "revoked token \(id)") { $0.member("id", id) }
    }
}

extension Invocation {
    /// Returns the ACL rules for `--role`, `--prefix` and the limits.
    fileprivate func grantedRules() throws(CommandError) -> [String] {
        let prefixes = values[.rolePrefixes]
        let role = values[.role]
        try require(role != nil || prefixes.isEmpty, "--prefix needs --role")
        // An unset shell variable must not grant all keys.
        try require(!prefixes.contains(""), "--prefix must not be empty")
        try require(
            role != .admin || prefixes.isEmpty,
            "--prefix cannot limit the role admin, which can grant itself any right")
        var limits = AccountLimits()
        limits.requestsPerSecond = values[.limitRequests]
        limits.connections = values[.limitConnections]
        limits.greps = values[.limitGreps]
        return (role?.rules(prefixes: prefixes) ?? []) + limits.rules
    }

    fileprivate func send(_ request: AccessRequest) async throws -> AccessReport {
        try await cluster.use { try await $0.access(request) }
    }

    fileprivate func print(_ rows: [[String]], json: (inout JSONWriter) -> Void) {
        let cells = rows.map { $0.map(console.output.inline) }
        print(TextTable.text(cells, leftAligned: 4), json: JSONWriter.line(json))
    }

    /// Prints the result of a change, and names the nodes that have not confirmed it.
    fileprivate func finish(
        _ report: AccessReport, _ line: String, json members: (inout JSONWriter) -> Void
    ) -> ExitCode {
        print([[line]]) { json in
            members(&json)
            json.member("unconfirmed", report.unconfirmed)
        }
        guard !report.unconfirmed.isEmpty else { return .success }
        console.warn(
            "not confirmed by \(report.unconfirmed.joined(separator: ", ")); the change"
                + " is stored, and applies there once those nodes reconnect")
        return .partial
    }
}

extension AccessReport.Entry {
    fileprivate func writeToken(to json: inout JSONWriter) {
        json.members(of: self, except: ["expiry"], renaming: ["name": "id"])
        json.member("expires", expiry?.rfc3339)
    }
}
