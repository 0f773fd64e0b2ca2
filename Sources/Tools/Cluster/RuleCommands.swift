import Grepvine
import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON

/// The commands that manage the lifetimes and schemas of key prefixes.
extension Command {
    package static let ruleSet = Command(
        "rule set", arguments: "PREFIX",
        summary: "Set the lifetime and the schema of documents under a key prefix.",
        details: [
            "Replaces the rule for PREFIX. Rules apply to HTTP writes, `import`, the MCP"
                + " tools, the JSON commands of Redis and the Swift client's calls with a path."
                + " They do not apply to other Redis commands or Swift calls, `set`, `load` or"
                + " `restore`. Stored documents do not change.",
            SettingRollout.help,
        ]
    ) { invocation in
        let prefix = invocation.arguments[0].bytes
        let rule = try invocation.prefixRule()
        let rollout = try await invocation.cluster.use { client in
            let old = try await client.prefixRules()[prefix]
            let rollout = try await invocation.change(prefix, to: rule, client)
            for (name, isLost) in [
                ("lifetime", old?.lifetime != nil && rule.lifetime == nil),
                ("schema", old?.validation != nil && rule.validation == nil),
            ] where isLost {
                invocation.console.warn("the rule no longer sets a \(name)")
            }
            return rollout
        }
        return invocation.finish(rollout, "set")
    }

    package static let ruleDelete = Command(
        "rule delete", arguments: "PREFIX", summary: "Delete the rule for a key prefix.",
        details: ["Exit code 1 means that there is no such rule.", SettingRollout.help]
    ) { invocation in
        let prefix = invocation.arguments[0].bytes
        let rollout = try await invocation.cluster.use { client in
            guard try await client.prefixRules()[prefix] != nil else {
                throw CommandError("no rule for \(GrepvineKey(prefix))", .negative)
            }
            return try await invocation.change(prefix, to: nil, client)
        }
        return invocation.finish(rollout, "deleted")
    }

    package static let ruleList = Command(
        "rule list", summary: "List the rules for key prefixes.",
        details: ["With --json, the list includes the schemas."]
    ) { invocation in
        let list = try await invocation.cluster.use { try await $0.prefixRules() }
        invocation.print(list.text(for: invocation.console.output), json: list.json)
        return .success
    }

    package static let ruleShow = Command(
        "rule show", arguments: "KEY",
        summary: "Show the lifetime and the schema that apply to a key or a prefix.",
        details: ["Exit code 1 means that no rule applies."]
    ) { invocation in
        let key = invocation.arguments[0].bytes
        let list = try await invocation.cluster.use { try await $0.prefixRules() }
        guard let rule = EffectiveRule(of: key, in: list) else {
            throw CommandError("no rule applies to \(GrepvineKey(key))", .negative)
        }
        invocation.print(rule.text(for: invocation.console.output), json: rule.json)
        return .success
    }
}

extension GrepvineClient {
    fileprivate func prefixRules() async throws -> PrefixRuleList {
        PrefixRuleList(entries: try await topologyReport().topology.settings.prefixRules)
    }
}

extension Invocation {
    fileprivate func prefixRule() throws(CommandError) -> PrefixRule {
        var rule = PrefixRule(validation: values[.anyValue] ? .anyValue : nil)
        if let text = values[.ruleTTL] {
            rule.lifetime = PrefixRule.Lifetime(text)
            try require(
                rule.lifetime != nil,
                "--ttl: invalid value `\(text)`; expected never, or a duration such as 7d")
        }
        if let path = values[.schema] {
            try require(rule.validation == nil, "--schema and --any-value cannot be used together")
            let json = try console.readText(path, limit: Console.maxSettingsFileSize)
            do {
                let schema = try DocumentSchema(json)
                rule.validation = .schema(schema.text)
                if schema.namesFormat {
                    console.warn("`format` is an annotation, so any string satisfies it")
                }
            } catch {
                throw CommandError("\(path.inputName): \(error.reason)")
            }
        }
        try require(rule != PrefixRule(), "--ttl, --schema or --any-value is required")
        return rule
    }

    fileprivate func change(_ prefix: [UInt8], to rule: PrefixRule?, _ client: GrepvineClient)
        async throws
        -> SettingRollout
    {
        let topology = try await client.change(topology: .rule(prefix: prefix, rule))
        var rollout = SettingRollout(
            name: "the rule for \(console.output.inline("\(GrepvineKey(prefix))"))",
            topology: topology)
        await rollout.wait(client, timeout: values[.timeout])
        return rollout
    }

    /// Prints which members have applied a change.
    fileprivate func finish(_ rollout: SettingRollout, _ outcome: String) -> ExitCode {
        let json = JSONWriter.line { json in
            json.member("prefix", orBase64: "prefix_base64", arguments[0].bytes)
            rollout.writeProgress(to: &json)
        }
        console.output.write(values[.json] ? json : rollout.text(value: outcome))
        return rollout.exitCode
    }
}
