import GrepvineDataTypes
package import GrepvineDistCore

extension GrepvineContentType {
    /// The name of the type in JSON records and reports: that of the TYPE command for a collection.
    package var recordName: String {
        switch self {
        case .text: "text"
        case .json: "json"
        default: isCollection ? redisName : "bytes"
        }
    }
}
