import Glibc

/// Layout of the data directory of a process that runs one node per core: a subdirectory for each
/// node and a `cores` file with their number. Each node stores its own partitions, so the number
/// cannot change.
package enum PerCoreDataDirectory {
    private static let coreCountFile = "cores"

    /// Returns the data directory of the node on `core`, counting from 0.
    package static func path(of core: Int, in directory: String) -> String {
        "\(directory)/core-\(core + 1)"
    }

    /// Returns the data directories of the nodes in `directory`, or the path itself if it is not
    /// divided among cores.
    package static func nodeDirectories(in directory: String) throws(DataDirectoryError) -> [String]
    {
        guard let count = try coreCount(of: directory) else { return [directory] }
        return (0..<count).map { path(of: $0, in: directory) }
    }

    private static func coreCount(of directory: String) throws(DataDirectoryError) -> Int? {
        let file = "\(directory)/\(coreCountFile)"
        guard access(file, F_OK) == 0, let text = try DurableFile.read(file, atMost: 64) else {
            return nil
        }
        let digits = String(decoding: text, as: UTF8.self).prefix { $0.isWholeNumber }
        guard let count = UInt16(digits), count > 0 else { throw DataDirectoryError.corrupt(file) }
        return Int(count)
    }

    /// Returns whether the directory exists. Throws if it cannot be written or created, or was
    /// created with a different number of cores.
    package static func check(_ directory: String, cores: Int) throws(DataDirectoryError) -> Bool {
        guard try DurableFile.checkDirectory(directory) else { return false }
        let hasState = access("\(directory)/state", F_OK) == 0
        guard let recordedCores = try coreCount(of: directory) ?? (hasState ? 1 : nil) else {
            return true
        }
        guard recordedCores == cores else {
            throw DataDirectoryError(
                description:
                    "\(directory) was created with --cores \(recordedCores), and its data is"
                    + " divided among those cores; start with --cores \(recordedCores)")
        }
        return true
    }

    /// Creates the parent directory of the per-core directories.
    package static func create(_ directory: String) throws(DataDirectoryError) {
        try DurableFile.createDirectory(directory)
    }

    /// Durably records the number of cores that the directory was created with.
    package static func recordCoreCount(_ directory: String, cores: Int) throws(DataDirectoryError)
    {
        try DurableFile.replace(directory, coreCountFile, with: Array("\(cores)\n".utf8))
    }
}
