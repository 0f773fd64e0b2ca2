import GrepvineNodeCore

/// The file formats that this build reads, each named by the text with which its files begin.
package enum FileFormats {
    /// The formats of the files in a data directory.
    package static let disk = [
        StateFile.magic, StateMigration.magic, RecordFile.magic, Checkpoint.magic,
        NewFileList.magic, KeyringFile.magic,
    ].map { String(decoding: $0, as: UTF8.self) }

    package static let backup = [BackupManifest.formatLine]
}
