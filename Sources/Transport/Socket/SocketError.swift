import CPOSIX

/// A failed socket system call or host name lookup.
package struct SocketError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The kind of call that failed.
    package enum Operation: String, Hashable, Sendable {
        case poll, wake, listen, accept, connect, bind, resolve, receive
    }

    package let operation: Operation
    /// The address involved, in human-readable form; empty if there is none.
    package let address: String
    /// The errno value, or the resolver's negative error code for `resolve`.
    package let code: Int32

    package init(_ operation: Operation, address: String = "", code: Int32) {
        self.operation = operation
        self.address = address
        self.code = code
    }

    package var isAddressInUse: Bool { code == EADDRINUSE }
    /// Whether the process or the system has run out of file descriptors. Retry `accept` only after
    /// a descriptor has been closed.
    package var isOutOfDescriptors: Bool { code == EMFILE || code == ENFILE }

    package var description: String {
        let context = address.isEmpty ? operation.rawValue : "\(operation.rawValue) \(address)"
        return "\(context): \(reason)"
    }

    /// The error text, without the operation and the address.
    package var reason: String {
        switch (operation, code) {
        case (.resolve, _): String(cString: grepvine_resolve_error(code)).lowercased()
        case (_, EADDRINUSE): "address already in use; another process is listening on it"
        default: errorText(code)
        }
    }
}

/// Returns the system's description of an errno value, in lower case.
func errorText(_ code: Int32) -> String { String(cString: grepvine_error_text(code)).lowercased() }

/// Returns a non-negative result of a C call unchanged, and throws a `SocketError` for a negative
/// one (`-errno`).
package func checked(
    _ result: Int32, _ operation: SocketError.Operation, _ address: @autoclosure () -> String = ""
) throws(SocketError) -> Int32 {
    guard result >= 0 else {
        throw SocketError(operation, address: address(), code: -result)
    }
    return result
}
