import CPOSIX

/// The PEM files with which a node or a client uses TLS.
public struct GrepvineTLSConfiguration: Hashable, Sendable {
    /// The certificates of the authorities (CAs) to trust. The system's are not consulted.
    package var caFile: String
    /// The certificate to present, followed by its intermediates. Optional for a client.
    package var certificateFile: String?
    /// The unencrypted private key of `certificateFile`.
    package var keyFile: String?

    /// Names the files. They are read when the node or the client starts.
    public init(caFile: String, certificateFile: String? = nil, keyFile: String? = nil) {
        self.caFile = caFile
        self.certificateFile = certificateFile
        self.keyFile = keyFile
    }

    /// A client's files in a directory that `grepvine certs create` wrote: `ca.pem`, and the
    /// administrator's `admin.pem` and `admin-key.pem` if `admin.pem` exists.
    public static func client(directory: String) -> Self {
        var files = Self(caFile: directory + "/ca.pem")
        if grepvine_file_exists(directory + "/admin.pem") != 0 {
            files.certificateFile = directory + "/admin.pem"
            files.keyFile = directory + "/admin-key.pem"
        }
        return files
    }
}
