#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// The data directory of a process with several nodes: a folder for each, and a file that says how
/// many they are. Each holds its share of the cluster, so their number stays.
package enum DataDirectory {
    private static let file = "cores"

    /// Where the node of a core keeps its data; the first core is 0.
    package static func path(of core: Int, in directory: String) -> String {
        "\(directory)/core-\(core + 1)"
    }

    /// Refuses a directory that was begun with another number of cores.
    package static func check(_ directory: String, cores: Int) throws(StateError) {
        let begun: Int
        if let text = try DurableFile.read("\(directory)/\(file)", atMost: 64) {
            let digits = String(decoding: text, as: UTF8.self).prefix { $0.isWholeNumber }
            guard let count = Int(digits), count > 0 else {
                throw StateError.damaged("\(directory)/\(file)")
            }
            begun = count
        } else {
            guard access("\(directory)/state", F_OK) == 0 else { return }
            begun = 1
        }
        guard begun == cores else {
            throw StateError(
                description: "\(directory) was begun with --cores \(begun), and each core holds a"
                    + " share of the data: start it with as many")
        }
    }

    /// Makes the directory that the folders of the cores go into.
    package static func make(_ directory: String) throws(StateError) {
        guard mkdir(directory, 0o755) == 0 || errno == EEXIST else {
            throw StateError.system("create", directory)
        }
    }

    /// Notes that this directory is for so many cores.
    package static func note(_ directory: String, cores: Int) throws(StateError) {
        try DurableFile.replace(
            directory, file, with: Array("\(cores)\n".utf8), mode: 0o644, isSynced: true)
    }
}
