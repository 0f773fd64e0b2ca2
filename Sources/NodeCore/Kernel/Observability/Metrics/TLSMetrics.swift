package import GrepvineDistCore

/// The state of a node's certificates, and its failed TLS connections. The server updates it.
package struct TLSMetrics: Hashable, Sendable {
    /// When the first certificate of the node's chain expires, in seconds since 1970.
    package var expiry: Int64 = 0
    package var failures: UInt64 = 0
    /// False while the files have changed and cannot be loaded.
    package var areFilesUsable = true

    package init() {}

    /// The rows that `config show --server` prints, and from which `status` derives its warnings.
    package func reports(at time: MonotonicAndWallTime) -> [SettingReport] {
        let seconds = expiry - time.wall.milliseconds / 1000
        let days = seconds < 0 ? -1 : seconds / 86_400
        return [
            SettingReport(
                name: SettingReport.daysLeftName, value: "\(days)", origin: "certificate"),
            SettingReport(
                name: SettingReport.filesUsableName, value: "\(areFilesUsable)",
                origin: "certificate"),
        ]
    }
}
