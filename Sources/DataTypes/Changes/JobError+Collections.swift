package import GrepvineDistCore

/// The reasons for which a collection keeps some of its matches.
extension JobError {
    package static func groupNames(_ key: GrepvineKey) -> JobError {
        JobError(
            "hidden-name", key,
            "the name of a consumer group or consumer matches; remove it with XGROUP")
    }

    package static func interrupted(_ key: GrepvineKey) -> JobError {
        JobError(
            "run-again", key,
            "a worker that failed may have removed only some of its matches, which made it newer")
    }

    private init(_ code: String, _ key: GrepvineKey, _ reason: String) {
        // A job stores 300 bytes of a message, which must include the reason.
        let name = String(decoding: "key \(key)".utf8.prefix(160), as: UTF8.self)
        self.init(code: code, message: "\(name): \(reason)")
        assert(namesKey, "the code \(code) is that of an error about one key")
    }
}
