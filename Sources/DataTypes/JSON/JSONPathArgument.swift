import GrepvineDistCore
import GrepvineDocuments

/// The path of a JSON command. One that does not begin with the root `$` is a legacy path of
/// RedisJSON, such as `.a.b`, `a[0]` or `$ref`, whose reply has one value instead of an array.
struct JSONPathArgument {
    static let root = Array(".".utf8)

    let text: String
    let isLegacy: Bool
    let query: any JSONLocator

    init(_ bytes: [UInt8], _ context: AtomicCommand.Context) throws(CommandFailure) {
        guard let type = context.pathType else {
            preconditionFailure("a JSON command needs a context with a path type")
        }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw .error("ERR invalid JSON path: the text is not valid UTF-8")
        }
        self.text = text
        isLegacy = !["$", "$.", "$[", "$ "].contains(text.prefix(2))
        var segments = text.dropFirst(isLegacy ? 0 : 1)
        if isLegacy, !text.hasPrefix(".") { segments = "." + segments }
        if text == "." || segments.hasPrefix(".[") { segments.removeFirst() }
        do { query = try type.init(commandPath: "$" + segments) } catch {
            throw .error("ERR invalid JSON path: \(error)")
        }
    }
}
