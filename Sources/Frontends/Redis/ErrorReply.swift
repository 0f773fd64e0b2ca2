import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage

/// The texts of error replies that several commands share.
enum ErrorReply {
    static func outOfMemory(_ node: Node) -> String {
        if node.replica.store.segmentLog?.isOutOfDescriptors == true {
            return "OOM \(NodeContext.descriptorRemedy); nothing was written"
        }
        return node.replica.store.segmentLog?.isOutOfSpace == true
            ? "OOM not enough disk space on this node; \(NodeContext.diskRemedy);"
                + " nothing was written"
            : "OOM command not allowed when used memory > 'max-memory';"
                + " \(node.context.spaceRemedy(for: node.context.id)); nothing was written"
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
