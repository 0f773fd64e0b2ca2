import GrepvineJSON

/// A JSON Schema in the OpenAPI description.
struct OpenAPISchema: Sendable {
    private(set) var keywords: [JSONValue.Member] = []

    /// Any value, or any bytes as a body.
    static let any = OpenAPISchema()
    static let string = type("string")
    static let boolean = type("boolean")
    static let integer = type("integer")
    static let number = type("number")
    static let null = type("null")
    /// A body of arbitrary bytes.
    static let binary = string.with("format", .text("binary"))
    /// A boolean in a query string. Without a value it is true.
    static let flag = enumeration(["", "true", "false", "1", "0"])

    static func integer(in range: ClosedRange<Int>) -> OpenAPISchema {
        integer.with("minimum", .number(Double(range.lowerBound)))
            .with("maximum", .number(Double(range.upperBound)))
    }

    static func string(matching pattern: String) -> OpenAPISchema {
        string.with("pattern", .text(pattern))
    }

    static func string(length: ClosedRange<Int>) -> OpenAPISchema {
        string.with("minLength", .number(Double(length.lowerBound)))
            .with("maxLength", .number(Double(length.upperBound)))
    }

    static func enumeration(_ values: [String]) -> OpenAPISchema {
        string.with("enum", .array(values.map(JSONValue.text)))
    }

    static func array(of item: OpenAPISchema) -> OpenAPISchema {
        type("array").with("items", item.json)
    }

    /// An object that has all `required` members, and may have further ones.
    static func object(
        _ required: [String: OpenAPISchema] = [:], optional: [String: OpenAPISchema] = [:]
    ) -> OpenAPISchema {
        let properties = required.merging(optional) { first, _ in first }
        return type("object").with("properties", .sortedObject(properties.mapValues(\.json)))
            .with("required", .array(required.keys.sorted().map(JSONValue.text)))
    }

    static func anyOf(_ schemas: OpenAPISchema...) -> OpenAPISchema {
        any.with("anyOf", .array(schemas.map(\.json)))
    }

    func described(_ text: String) -> OpenAPISchema { with("description", .text(text)) }

    var orNull: OpenAPISchema { .anyOf(self, .null) }
    /// The schema of an object, changed to allow no further members.
    var closed: OpenAPISchema { with("additionalProperties", .bool(false)) }
    var isArray: Bool { keywords.contains(JSONValue.Member("type", .text("array"))) }
    var json: JSONValue { .object(keywords) }

    /// Returns the schema with another keyword.
    func with(_ keyword: String, _ value: JSONValue) -> OpenAPISchema {
        OpenAPISchema(keywords: keywords + [JSONValue.Member(keyword, value)])
    }

    private static func type(_ name: String) -> OpenAPISchema { any.with("type", .text(name)) }
}

/// A parameter of a route. A query parameter may be repeated if its schema is an array.
struct OpenAPIParameter: Sendable {
    enum Location: String, Sendable { case path, query, header }

    let location: Location
    let name: String
    let schema: OpenAPISchema
    let description: String
    var isRequired: Bool { location == .path }

    static func path(_ name: String, _ schema: OpenAPISchema, _ description: String) -> Self {
        Self(location: .path, name: name, schema: schema, description: description)
    }

    static func query(_ name: String, _ schema: OpenAPISchema, _ description: String) -> Self {
        Self(location: .query, name: name, schema: schema, description: description)
    }

    static func header(_ name: String, _ schema: OpenAPISchema, _ description: String) -> Self {
        Self(location: .header, name: name, schema: schema, description: description)
    }
}

struct OpenAPIResponse: Sendable {
    let status: Int
    let description: String
    /// The schema of the body for each media type.
    let content: [String: OpenAPISchema]
    let headers: [String: String]

    init(
        _ status: Int, _ description: String, content: [String: OpenAPISchema] = [:],
        headers: [String: String] = [:]
    ) {
        self.status = status
        self.description = description
        self.content = content
        self.headers = headers
    }

    static func json(
        _ status: Int, _ description: String, _ schema: OpenAPISchema,
        headers: [String: String] = [:]
    ) -> Self {
        Self(status, description, content: ["application/json": schema], headers: headers)
    }

    /// A response whose body is an `HTTPProblem`.
    static func problem(_ status: Int, _ description: String, headers: [String: String] = [:])
        -> Self
    {
        let schema = OpenAPISchema.any.with("$ref", .text("#/components/schemas/Problem"))
        return Self(
            status, description, content: [HTTPProblem.contentType: schema], headers: headers)
    }
}

extension JSONValue {
    static func sortedObject(_ members: [String: JSONValue]) -> JSONValue {
        .object(members.sorted { $0.key < $1.key }.map { Member($0.key, $0.value) })
    }
}
