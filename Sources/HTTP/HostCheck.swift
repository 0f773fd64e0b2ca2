import GrepvineDistCore

/// The defence of an unprotected node on loopback against DNS rebinding. A web page can make its
/// own name resolve to 127.0.0.1, but the browser still sends that name as `Host`.
package struct HostCheck: Sendable {
    private let names: Set<String>

    /// - Parameter names: The host names under which the node is known, besides `localhost`.
    package init(names: [String]) {
        self.names = Set(names.map(\.lowercasedKeyword) + ["localhost"])
    }

    /// Throws if the header names another host. A browser never omits it.
    func verify(_ header: String?) throws(HTTPProblem) {
        guard let header, !header.hasPrefix("[") else { return }
        let host = String(header.prefix { $0 != ":" }).lowercasedKeyword
        let isAddress = host.allSatisfy { $0 == "." || $0.isASCII && $0.isNumber }
        guard !isAddress, !names.contains(host) else { return }
        throw HTTPProblem(
            403, "foreign-host",
            "a node without credentials or TLS that listens on loopback accepts only localhost, an"
                + " address or its advertised name as Host; set --client-host, or require credentials"
        )
    }
}
