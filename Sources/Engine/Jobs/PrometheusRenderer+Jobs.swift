extension PrometheusRenderer {
    static func jobs(_ jobs: JobCoordinator, _ report: inout PrometheusWriter) {
        report.gauge(
            "jobs_unfinished", "Unfinished jobs in the cluster, at the last poll by this node.",
            jobs.unfinished.count)
        report.gauge(
            "job_parts_waiting",
            "Parts of the cluster's jobs that need a worker, at the last poll by this node.",
            jobs.waitingParts)
        report.counter(
            "job_documents_total", "Documents that this node has deleted or expired for jobs.",
            jobs.changedDocuments)
    }
}
