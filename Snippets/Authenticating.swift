// A client authenticates with a token, and handles the two kinds of refusal.

import Foundation
import Grepvine

var configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])
configuration.credentials = ProcessInfo.processInfo.environment["GREPVINE_TOKEN"].map {
    .token($0)
}

try await withGrepvineClient(configuration) { client in
    do {
        print(try await client.strings.get("team/plan") ?? "nothing")
    } catch let failure as GrepvineError {
        switch failure.code {
        case .unauthenticated: print("the token is missing, wrong, expired or revoked")
        case .permissionDenied: print("the token does not cover this key")
        default: throw failure
        }
    }
}
