/// Values that hold the word `needle`, but not in their stored bytes.
enum EncodedSample {
    /// A zlib stream in base64.
    static let zlib = "eJxLVMhLTU3JSdVRSMxTSC0qyi8CMlIUEhVKMnNT80tLALQ9C08="
    /// The start of an xz stream in base64, which is unreadable.
    static let xz = "/Td6WFoAAATm1rRGAgAhARYAAAB0L+WjAQAFbmVl"
    static let escaped = #"{"a":"ne\u0065dle"}"#
}
