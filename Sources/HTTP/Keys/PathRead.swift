import GrepvineDistCore
import GrepvineDocuments
import GrepvineNodeCore
import GrepvineSearch

/// The evaluation of `GET ?path=` on a value that has been read.
struct PathRead: Sendable {
    let path: JSONQuery
    let entry: StoredEntry
    let headers: [HTTPHeader]

    /// Whether the event loop may call `evaluate`, which otherwise can take a second.
    var isQuick: Bool { path.isSingular && entry.value.count <= TimeSlice.quickSize }

    /// Returns the value at a singular path, or an array of the values at any other.
    func evaluate() -> Response {
        guard entry.value.count <= Record.maxValueSize else {
            let message = "a path applies to at most \(Record.maxValueSize) decoded bytes"
            return .failure(.notApplied(.tooLarge, message))
        }
        do throws(SchemaViolation) {
            let values = try path.select(from: entry.value)
            guard !path.isSingular else {
                return .atomic(values.first.map { .bytes(Array($0)) } ?? .null, entry.version)
            }
            var excerpt = JSONExcerpt(of: entry.value)
            try excerpt.append(array: values)
            return .atomic(.bytes(excerpt.text), entry.version)
        } catch {
            return error.kind == .invalidJSON
                ? .atomic(.error(error.reason), entry.version)
                : .failure(.notApplied(.tooLarge, error.reason))
        }
    }

    /// Returns the entry with the result of `evaluate` as its value.
    func selection(from response: Response) throws(HTTPProblem) -> StoredEntry {
        switch response {
        case .atomic(.bytes(let json), _):
            var selection = entry
            selection.value = json
            selection.contentType = .json
            return selection
        case .atomic(.null, _):
            throw HTTPProblem(404, "path-not-found", "the path selects nothing", headers: headers)
        case .atomic(.error(let reason, _), _):
            throw HTTPProblem(409, "wrong-type", "the value is not a JSON document: \(reason)")
        case .failure(let failure) where failure.code == .tooLarge:
            throw HTTPProblem(422, failure.code.rawValue, failure.message)
        default: throw HTTPProblem(unexpected: response)
        }
    }
}
