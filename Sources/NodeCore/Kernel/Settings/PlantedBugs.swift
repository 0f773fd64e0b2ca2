/// The deliberate bugs that a node has: none, or the one that the simulator has selected.
///
/// Without the compilation condition `PLANTED_BUGS`, `contains` is constantly false, so the
/// optimiser removes the bugs. `Package.swift` says which builds have the condition.
package struct PlantedBugs: Sendable {
    #if PLANTED_BUGS
        /// `Scripts/dist.sh` rejects objects that contain the name of this property.
        let bugToEnable: NodeConfiguration.PlantedBug?
    #endif

    package init(_ bug: NodeConfiguration.PlantedBug? = nil) {
        #if PLANTED_BUGS
            bugToEnable = bug
        #endif
    }

    @inline(__always)
    package func contains(_ bug: NodeConfiguration.PlantedBug) -> Bool {
        #if PLANTED_BUGS
            bugToEnable == bug
        #else
            false
        #endif
    }
}
