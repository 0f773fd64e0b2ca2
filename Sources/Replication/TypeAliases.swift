/// Short names for public types, for use within the package.
package typealias Eviction = NodeEviction
package typealias GossipEncryption = NodeGossipEncryption
package typealias HintSettings = NodeHintSettings
package typealias RepairSettings = NodeRepairSettings
