locals {
  # Prometheus gets no etcd client certificate, because that would let it read and write all data.
  # So it can scrape only a URL without TLS.
  exposed_metrics_urls = [
    for url in var.metrics_urls : trimprefix(url, "http://")
    if startswith(url, "http://") && !can(regex("//(127\\.|localhost:|\\[::1\\])", url))
  ]

  url_hosts = [for address in values(local.addresses) : strcontains(address, ":") ? "[${address}]" : address]

  metrics_targets = distinct(flatten([for url in local.exposed_metrics_urls : [
    for host in local.url_hosts : replace(url, "/^(0\\.0\\.0\\.0|\\[::\\])/", host)
  ]]))

  # https://prometheus-operator.dev/docs/developer/scrapeconfig/
  scrape_config_object = yamlencode({
    apiVersion = "monitoring.coreos.com/v1alpha1"
    kind       = "ScrapeConfig"
    metadata   = { name = lower(replace(local.name, "_", "-")), namespace = "monitoring" }
    spec       = { staticConfigs = [{ targets = local.metrics_targets, labels = { job = local.name } }] }
  })

  metrics_advice = "# Prometheus cannot reach etcd. In the etcd module, set: metrics_urls = [\"http://0.0.0.0:${coalesce(var.metrics_port, 2381)}\"]\n"
}

output "prometheus_scrape_config" {
  value       = yamlencode({ job_name = local.name, static_configs = [{ targets = local.metrics_targets }] })
  description = "A Prometheus scrape_configs entry. Requires a URL such as http://0.0.0.0:2381 in metrics_urls."
}

output "prometheus_operator_manifest" {
  value       = length(local.metrics_targets) > 0 ? local.scrape_config_object : local.metrics_advice
  description = "The same as a ScrapeConfig of the Prometheus Operator, in the namespace `monitoring`. Without such a URL, it is a comment that says what to set."
}
