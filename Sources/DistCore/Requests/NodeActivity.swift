/// Counts of the client requests that a node has served since it started. Two samples give rates.
package struct NodeActivity: Hashable, Sendable, Codable {
    package var uptimeMilliseconds = 0
    package var reads = 0
    package var writes = 0
    package var greps = 0

    package init() {}
}
