import GrepvineDistCore

extension Credentials {
    /// Parses an Authorization header with the scheme Bearer (RFC 6750) or Basic (RFC 7617). A
    /// token may also be the password of Basic, with an empty user name.
    init?(authorization: String) {
        let parts = authorization.split(separator: " ")
        guard parts.count == 2 else { return nil }
        switch parts[0].lowercased() {
        case "bearer":
            self.init(secret: Array(parts[1].utf8))
            guard tokenID != nil else { return nil }
        case "basic":
            guard let pair = Base64.decoded(Array(parts[1].utf8)),
                let colon = pair.firstIndex(of: UInt8(ascii: ":"))
            else { return nil }
            self.init(
                user: String(decoding: pair[..<colon], as: UTF8.self),
                secret: Array(pair[(colon + 1)...]))
        default: return nil
        }
    }
}
