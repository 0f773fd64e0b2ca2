import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// The texts of error replies that several commands share.
enum ErrorReply {
    static func outOfMemory(_ node: Node) -> String {
        "OOM \(node.causeOfOverload); nothing was written"
    }

    /// Formats a failure as an error reply. Its first word is the error prefix that Redis clients
    /// match on.
    static func text(for failure: GrepvineError) -> String {
        let prefix =
            switch failure.protocolCode {
            case .indeterminate: "INDETERMINATE"
            case .unavailable, .timedOut, .stale, .notOwner: "NOREPLICAS"
            case .overloaded: "OOM"
            case .notReady: "CLUSTERDOWN"
            case .unauthenticated: "NOAUTH"
            case .permissionDenied: "NOPERM"
            default: "ERR"
            }
        return "\(prefix) \(failure.message)"
    }

    /// Returns the code under which the metrics count an error reply that has no `GrepvineError`. A
    /// script can choose any prefix, so unknown prefixes share a code.
    static func code(ofPrefix prefix: String) -> String {
        switch prefix {
        case "NOREPLICAS", "INDETERMINATE": GrepvineError.Code.unavailable.rawValue
        case "OOM": GrepvineError.Code.overloaded.rawValue
        case "CLUSTERDOWN": GrepvineError.Code.notReady.rawValue
        case "NOAUTH", "WRONGPASS": GrepvineError.Code.unauthenticated.rawValue
        case "NOPERM": GrepvineError.Code.permissionDenied.rawValue
        case "WRONGTYPE": GrepvineError.Code.wrongType.rawValue
        case "MOVED", "ASK": "moved"
        case "NOSCRIPT": "no-script"
        default: "command-error"
        }
    }

    static func invalidName(_ subject: String) -> String {
        "ERR \(subject) cannot contain spaces, newlines or special characters."
    }
}
