/// Counters of logins and refusals since the node started.
package struct AccessMetrics: Sendable {
    package var logins: UInt64 = 0
    package var failedLogins: UInt64 = 0
    package var deniedRequests: UInt64 = 0
    package var limitedRequests: UInt64 = 0
    package var revokedConnections: UInt64 = 0
    package var loginTimeouts: UInt64 = 0
}
