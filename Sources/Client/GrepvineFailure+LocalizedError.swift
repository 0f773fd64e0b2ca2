public import GrepvineDistCore

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

extension GrepvineFailure: LocalizedError {
    /// The failure's description, which `localizedDescription` also returns.
    public var errorDescription: String? { description }
}
