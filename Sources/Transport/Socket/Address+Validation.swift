package import GrepvineDistCore

extension GrepvineAddress {
    /// Returns whether `host` is a valid host name or IP address, without a port.
    package static func isValid(host: String) -> Bool {
        var labels = host.split(separator: ".", omittingEmptySubsequences: false)
        let isNumeric = SocketAddress(GrepvineAddress(host: host, port: 1)) != nil
        // The resolver would read `1.2.3` as 1.2.0.3, which is almost certainly a typo.
        if isNumeric { return host.contains(":") || labels.count == 4 }
        // An absolute name ends with a dot.
        if labels.last == "" { labels.removeLast() }
        return host.utf8.count <= 253 && labels.last?.contains { !$0.isNumber } == true
            && labels.allSatisfy { label in
                !label.isEmpty && !label.hasPrefix("-")
                    && label.allSatisfy {
                        $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0))
                    }
            }
    }
}
