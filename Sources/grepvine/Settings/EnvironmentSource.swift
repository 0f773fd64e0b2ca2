import GrepvineTools

/// Reads settings from environment variables that begin with `GREPVINE_`.
enum EnvironmentSource {
    /// Variables that are used by `lock`, scripts, tests and container images and are not settings.
    private static let ignoredVariables: Set = [
        "GREPVINE_BINARY", "GREPVINE_FUZZ", "GREPVINE_GREP_TREE", "GREPVINE_LEASE_TOKEN",
        "GREPVINE_VERSION",
    ]

    static func apply(
        _ variables: [String: RawArgument], to values: inout ResolvedSettings
    ) throws(CommandError) {
        lazy var known: [String] = Setting.all.compactMap(\.environmentName) + ["GREPVINE_CONFIG"]
        for (name, value) in variables.sorted(by: { $0.key < $1.key })
        where name.hasPrefix("GREPVINE_") && !ignoredVariables.contains(name) {
            if isKubernetesServiceVariable(name, value) { continue }
            try require(
                known.contains(name),
                "unknown environment variable \(name)"
                    + SpellingSuggestion.hint(for: name, among: known))
            // An empty value counts as unset, because Compose files and templates expand unset
            // variables that way.
            guard !value.isEmpty,
                let setting = values.settings.first(where: { $0.environmentName == name })
            else { continue }
            try values.set(setting, to: value, from: .environment(name))
        }
    }

    /// Returns whether a variable is one that Kubernetes injects for service discovery. For a
    /// service whose name begins with `grepvine` these look like settings: `GREPVINE_SERVICE_HOST`,
    /// `GREPVINE_PORT=tcp://10.96.12.7:7946`, `GREPVINE_RESP_PORT_7379_TCP_ADDR`.
    static func isKubernetesServiceVariable(_ name: String, _ value: RawArgument) -> Bool {
        if ["tcp://", "udp://", "sctp://"].contains(where: value.hasPrefix) { return true }
        let components = name.split(separator: "_", omittingEmptySubsequences: false)
        if zip(components, components.dropFirst()).contains(where: {
            $0 == "SERVICE" && ["HOST", "PORT"].contains($1)
        }) {
            return true
        }
        return components.indices.dropLast(2).contains { index in
            components[index] == "PORT" && UInt16(components[index + 1]) != nil
                && ["TCP", "UDP", "SCTP"].contains(components[index + 2])
        }
    }
}
