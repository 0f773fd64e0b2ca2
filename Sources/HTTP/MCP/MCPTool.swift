import GrepvineDistCore
import GrepvineJSON

/// The definition of one tool: its description for the model, and its state machine.
struct MCPTool: Sendable {
    let name: String
    let title: String
    let description: String
    let isReadOnly: Bool
    let parameters: [MCPParameter]
    /// The schema of the structured result. An object in it must name all of its members or none,
    /// because some clients drop the others.
    let output: OpenAPISchema
    let makeRun: @Sendable (MCPArguments) throws(GrepvineError) -> any MCPToolRun

    static let table: [MCPTool] = [.grep, .list, .read, .changes, .write, .edit, .delete]

    /// Writes the tool's entry in the result of `tools/list`.
    func describe(to json: inout JSONWriter) {
        var required: [String: OpenAPISchema] = [:]
        var optional: [String: OpenAPISchema] = [:]
        for parameter in parameters {
            if parameter.isRequired { required[parameter.name] = parameter.schema }
            optional[parameter.name] = parameter.schema
        }
        json.member("name", name)
        json.member("title", title)
        json.member("description", description)
        let input = OpenAPISchema.object(required, optional: optional).closed
        json.member("inputSchema", json: input.json)
        json.member("outputSchema", json: output.json)
        json.object("annotations") { json in
            json.member("readOnlyHint", isReadOnly)
            json.member("destructiveHint", !isReadOnly)
            json.member("idempotentHint", isReadOnly)
            json.member("openWorldHint", false)
        }
    }
}

/// The state machine of one call of a tool. It has one request in flight at a time.
protocol MCPToolRun: Sendable {
    mutating func start() -> MCPToolStep

    /// Takes the response to the latest request, `elapsed` after the call began. A thrown failure
    /// becomes the result.
    mutating func receive(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
}

enum MCPToolStep {
    case send(Request)
    case decode(StoredEntry)
    case finish(MCPResult)
}

extension GrepvineError {
    /// Returns the failure in a response, or one for a response of a type that was not asked for.
    init(unexpected response: Response) {
        guard case .failure(let failure) = response else {
            let text = "the node gave a response of an unexpected type"
            self.init(Code(rawValue: "internal"), text, isDefinite: false)
            return
        }
        self = failure
    }

    static func badArgument(_ message: String) -> GrepvineError {
        GrepvineError.notApplied(.badRequest, message)
    }

    static func notFound(_ key: GrepvineKey) -> GrepvineError {
        GrepvineError.notApplied(
            Code(rawValue: "not-found"), "the key \(MCPKeyText.excerpt(key)) does not exist")
    }

    static func preconditionFailed(_ message: String) -> GrepvineError {
        GrepvineError.notApplied(Code(rawValue: "precondition-failed"), message)
    }
}
