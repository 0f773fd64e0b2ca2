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
    static func text(for failure: GrepvineFailure) -> String {
        let prefix =
            switch failure.code {
            case .unavailable, .timedOut, .stale, .notOwner: "NOREPLICAS"
            case .overloaded: "OOM"
            case .notReady: "CLUSTERDOWN"
            case .unauthenticated: "NOAUTH"
            case .permissionDenied: "NOPERM"
            default: "ERR"
            }
        return "\(prefix) \(failure.message)"
    }

    /// Returns the code under which the metrics count an error reply that has no `GrepvineFailure`. A
    /// script can choose any prefix, so unknown prefixes share a code.
    static func code(ofPrefix prefix: String) -> String {
        switch prefix {
        case "NOREPLICAS": GrepvineFailure.Code.unavailable.rawValue
        case "OOM": GrepvineFailure.Code.overloaded.rawValue
        case "CLUSTERDOWN": GrepvineFailure.Code.notReady.rawValue
        case "NOAUTH", "WRONGPASS": GrepvineFailure.Code.unauthenticated.rawValue
        case "NOPERM": GrepvineFailure.Code.permissionDenied.rawValue
        case "WRONGTYPE": GrepvineFailure.Code.wrongType.rawValue
        case "MOVED", "ASK": "moved"
        case "NOSCRIPT": "no-script"
        default: "command-error"
        }
    }

    static func invalidName(_ subject: String) -> String {
        "ERR \(subject) cannot contain spaces, newlines or special characters."
    }
}
