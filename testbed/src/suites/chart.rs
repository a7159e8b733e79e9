//! Tests the Helm chart without a cluster: the rendered manifests must be valid for Kubernetes and Holdfast,
//! and invalid values must produce clear errors.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use holdfast_host::command::run as finish;
use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::helm;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{SuiteOutcome, TestRunContext};

/// The oldest and newest Kubernetes versions that the validator supports.
const VERSIONS: [&str; 2] = ["1.25", "1.37"];

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    let programs = match helm::programs() {
        Ok(programs) => programs,
        Err(error) => return SuiteOutcome::single("helm", Err(error.to_string())),
    };
    context.with_node(|node| {
        let chart = HelmChart { chart: context.workspace.join("helm"), programs: programs.clone() };
        let tests: [(&str, &dyn Fn() -> Result<()>); 13] = [
            ("helm lint passes with Helm 3 and 4", &|| chart.lint()),
            ("rendering is reproducible, and the same with Helm 3 and 4", &|| {
                chart.renders_deterministically()
            }),
            ("the manifests are valid for Kubernetes", &|| chart.validate()),
            ("the manifests are consistent with each other", &|| chart.objects_are_consistent()),
            ("the PodDisruptionBudget protects the quorum", &|| chart.protects_quorum()),
            ("only keys that need a restart replace the pods", &|| chart.restarts_for_restart_keys()),
            ("the requests follow the packet threads", &|| chart.requests_follow_threads()),
            ("single sign-on and token limits reach the configuration", &|| {
                chart.renders_sign_on_and_token_limits()
            }),
            ("NET_RAW only where it is used", &|| chart.adds_net_raw()),
            ("invalid values are rejected with a clear error", &|| chart.reports_invalid_values()),
            ("the example values in the manual are valid", &|| chart.renders_manual_example()),
            ("the operator decides about finalization", &|| chart.leaves_finalization_to_operator()),
            ("holdfast accepts the rendered configuration", &|| chart.config_is_accepted_by(node)),
        ];
        let mut outcome = SuiteOutcome::default();
        for (name, test) in tests {
            outcome.add(name, test().map_err(|error| error.to_string()));
        }

        outcome
    })
}

/// Returns chart values that use all features.
fn values() -> Value {
    json!({
        "replicas": 5,
        "witnesses": [5],
        "lostNodes": ["worker-2"],
        "fastPathInterfaces": ["eth1", "eth2"],
        "secrets": "of-isp",
        "web": { "tlsSecret": "console-tls" },
        "monitoring": { "serviceMonitor": true, "alerts": true, "dashboard": true, "labels": { "release": "prometheus" } },
        "test": { "user": "test", "passwordKey": "test", "lacSecretKey": "carrier" },
        "config": {
            "anycast": { "addresses": ["192.0.2.1"], "neighbours": ["10.1.1.1", "10.2.1.1"] },
            "pool": [{ "name": "homes", "prefixes": ["100.64.0.0/16"], "delegated_prefixes": ["2001:db8:200::/40"] }],
            "lac": [{ "name": "carrier \"A\"", "host_name": "bras-*", "secret_file": "carrier", "max_sessions": 100_000 }],
            "radius": [{ "address": "10.0.0.6", "secret_file": "radius", "timeout": "2s" }],
            "filter": [{ "name": "no-mail", "rules": ["deny in tcp from any to any 25"] }],
            "policy": [{ "name": "fibre", "rate_down": "100M", "filters": ["no-mail"] }],
            "web": { "requests_per_second": 50 },
            "account": [{ "name": "portal", "role": "read", "token_hash": format!("sha256:{}", "0".repeat(64)) }],
            "ppp": { "dns": ["192.0.2.53"], "mru": 1492 },
        },
    })
}

/// Writes a temporary file. JSON is valid YAML too.
fn yaml_file(text: &str) -> Result<NamedTempFile> {
    let file = NamedTempFile::with_suffix(".yaml").map_err(|source| Error::io("a YAML file", source))?;
    fs::write(&file, text).map_err(|source| Error::io(&file, source))?;
    Ok(file)
}

struct HelmChart {
    chart: PathBuf,
    programs: PathBuf,
}

impl HelmChart {
    fn render(&self, helm: &str, values: &Value, more: &[&str]) -> Result<String> {
        let file = yaml_file(&values.to_string())?;
        finish(
            Command::new(self.programs.join(helm))
                .args(["template", "lns", "--namespace", "isp", "--values"])
                .arg(file.path())
                .args(more)
                .arg(&self.chart),
        )
    }

    /// All objects, as the chart renders them with these values.
    fn objects(&self, values: &Value) -> Result<Vec<Value>> {
        let text = self.render("helm", values, &[])?;
        let file = yaml_file(&text)?;
        let script = "import json, sys, yaml; print(json.dumps([one for one in yaml.safe_load_all(open(sys.argv[1])) if one]))";
        let objects = finish(self.python().args(["-c", script]).arg(file.path()))?;
        serde_json::from_str(&objects).map_err(Error::unmet)
    }

    fn python(&self) -> Command {
        let mut python = Command::new("python3");
        python.env("PYTHONPATH", self.programs.join("python"));
        python
    }

    fn lint(&self) -> Result<()> {
        let file = yaml_file(&values().to_string())?;
        for helm in ["helm", "helm3"] {
            finish(
                Command::new(self.programs.join(helm))
                    .args(["lint", "--strict", "--values"])
                    .arg(file.path())
                    .arg(&self.chart),
            )?;
        }
        Ok(())
    }

    fn protects_quorum(&self) -> Result<()> {
        for (replicas, expected) in [(1, 1), (2, 0), (3, 1)] {
            let mut values = values();
            (values["replicas"], values["witnesses"]) = (json!(replicas), json!([]));
            let objects = self.objects(&values)?;
            let budget = objects.iter().find(|object| object["kind"] == "PodDisruptionBudget");
            let allowed = budget.map(|budget| &budget["spec"]["maxUnavailable"]);
            expect_that(allowed == Some(&json!(expected)), || {
                format!("{replicas} members may lose {allowed:?}")
            })?;
        }
        Ok(())
    }

    fn leaves_finalization_to_operator(&self) -> Result<()> {
        let mut values = values();
        let mut runs = self.objects(&values)?;
        runs.retain(|object| ["StatefulSet", "Job", "Pod"].iter().any(|kind| object["kind"] == *kind));
        expect_that(!json!(runs).to_string().contains("finalize"), || "a hook or a pod finalizes".into())?;
        values["config"]["node"] = json!({ "auto_finalize": "never" });
        let changed = self.objects(&values)?;
        expect_that(json!(changed).to_string().contains("auto_finalize = "), || {
            "auto_finalize has no effect".into()
        })?;
        expect_that(runs.iter().all(|object| changed.contains(object)), || {
            "auto_finalize restarts the pods".into()
        })
    }

    /// Renders the members' StatefulSet with these values of `--set`.
    fn members(&self, settings: &str) -> Result<String> {
        self.render("helm", &values(), &["--show-only", "templates/members.yaml", "--set", settings])
    }

    fn restarts_for_restart_keys(&self) -> Result<()> {
        let before = self.members("replicas=5")?;
        for (setting, expected) in [
            ("config.ipsec.addresses={192.0.2.1}", true),
            ("config.l2tp.over_ip=false", true),
            ("config.tun.mtu=1400", true),
            ("config.cluster.ride_through=false", false),
        ] {
            let restarts = self.members(setting)? != before;
            expect_that(restarts == expected, || format!("{setting} restarts the pods: {restarts}"))?;
        }
        Ok(())
    }

    fn requests_follow_threads(&self) -> Result<()> {
        for (settings, cpu, memory) in [
            ("config.node.shards=0", "1", "1024Mi"),
            ("config.node.shards=64", "16", "1920Mi"),
            ("resources.limits.cpu=16,resources.limits.memory=8Gi", "4", "1152Mi"),
            (
                "config.node.shards=64,resources.limits.cpu=2500m,resources.limits.memory=1.5Gi",
                "2500m",
                "1.5Gi",
            ),
            ("config.node.shards=64,resources.requests.memory=9Gi", "16", "9Gi"),
        ] {
            let text = self.members(settings)?.replace([' ', '"'], "");
            expect_that(text.contains(&format!("requests:\ncpu:{cpu}\nmemory:{memory}\n")), || {
                format!("{settings} does not request {cpu} and {memory}")
            })?;
        }
        Ok(())
    }

    fn adds_net_raw(&self) -> Result<()> {
        let lac = |versions| json!([{"name": "any", "host_name": "*", "versions": versions}]);
        let site = json!([{"name": "s", "endpoints": ["192.0.2.9"], "user": "u", "password_file": "s", "versions": [3], "transport": "ip"}]);
        let cases = [
            (json!({"lac": lac(json!([2]))}), false),
            (json!({"lac": lac(json!([2, 3]))}), true),
            (json!({"lac": lac(json!([3])), "l2tp": {"over_ip": false}}), false),
            (json!({"site": site}), true),
            (json!({"pseudowire": [{"name": "w", "trunk": "eth3", "signalling": "static"}]}), true),
        ];
        for (sections, expected) in cases {
            let mut values = values();
            for (name, section) in sections.as_object().expect("an object") {
                values["config"][name] = section.clone();
            }
            let found = self.render("helm", &values, &[])?.contains("PERFMON, NET_RAW]");
            expect_that(found == expected, || format!("NET_RAW with {sections}: {found}"))?;
        }
        Ok(())
    }

    /// Checks that rendering is deterministic. Argo CD and Flux render repeatedly, and would deploy any
    /// difference.
    fn renders_deterministically(&self) -> Result<()> {
        let first = self.render("helm", &values(), &[])?;
        expect_that(first == self.render("helm", &values(), &[])?, || "two renderings differ".into())?;
        let sorted = |text: String| {
            let mut parts: Vec<String> = text.split("\n---\n").map(|part| part.trim().to_owned()).collect();
            parts.sort();
            parts
        };
        let of_helm3 = self.render("helm3", &values(), &[])?;
        expect_that(sorted(first) == sorted(of_helm3), || "Helm 3 and 4 render differently".into())
    }

    /// Validates the manifests against the Kubernetes schemas. Omits the Prometheus Operator's resources,
    /// which the validator does not support.
    fn validate(&self) -> Result<()> {
        let mut plain = values();
        plain["monitoring"] = json!({ "dashboard": true });
        let file = yaml_file(&self.render("helm", &plain, &[])?)?;
        for version in VERSIONS {
            finish(
                self.python()
                    .args(["-m", "kubernetes_validate", "--strict", "--kubernetes-version", version])
                    .arg(file.path()),
            )?;
        }
        Ok(())
    }

    fn objects_are_consistent(&self) -> Result<()> {
        let objects = self.objects(&values())?;
        let of = |kind: &str| {
            let found =
                objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == "lns");
            found.ok_or_else(|| Error::unmet(format!("there is no {kind} lns")))
        };
        let (members, service, budget) = (of("StatefulSet")?, of("Service")?, of("PodDisruptionBudget")?);
        let labels = &members["spec"]["template"]["metadata"]["labels"];
        for selector in [
            &members["spec"]["selector"]["matchLabels"],
            &service["spec"]["selector"],
            &budget["spec"]["selector"]["matchLabels"],
            &of("ServiceMonitor")?["spec"]["selector"]["matchLabels"],
        ] {
            expect_that(selector == labels, || format!("{selector} does not select {labels}"))?;
        }
        expect_that(budget["spec"]["maxUnavailable"] == 1 && members["spec"]["replicas"] == 5, || {
            "one of five members may be unavailable".into()
        })?;
        expect_that(service["spec"]["clusterIP"] == "None", || {
            "LAC traffic must not go through a Service".into()
        })?;
        let text = of("ConfigMap")?["data"]["holdfast.toml"].as_str().unwrap_or_default();
        let count = |what: &str| text.matches(what).count();
        expect_that(
            count("[[member]]") == 5 && count("witness = true") == 1 && text.contains("lns-4.lns:1710"),
            || format!("the members do not match the pods:\n{text}"),
        )?;
        expect_that(text.contains("\nfast_path = [\"eth1\",\"eth2\"]\n"), || {
            format!("fastPathInterfaces has no effect:\n{text}")
        })?;
        let web = objects.iter().find(|object| object["metadata"]["name"] == "lns-web");
        let is_mounted = members["spec"]["template"]["spec"]["volumes"].to_string().contains("console-tls");
        expect_that(
            web.is_some_and(|web| web["spec"]["selector"] == *labels)
                && is_mounted
                && text.contains("web-tls.pem"),
            || format!("web.tlsSecret has no effect:\n{text}"),
        )?;
        let strays = objects.iter().filter(|object| object["kind"] == "Pod" || object["kind"] == "Job");
        for stray in strays {
            let own = match stray["kind"] == "Job" {
                true => &stray["spec"]["template"]["metadata"]["labels"],
                false => &stray["metadata"]["labels"],
            };
            expect_that(own["app.kubernetes.io/name"].is_null(), || {
                format!("wrongly selected as a member: {}", stray["metadata"]["name"])
            })?;
        }
        let secrets = objects.iter().filter(|object| object["kind"] == "Secret");
        expect_that(secrets.count() == 0, || "a template makes a Secret".into())
    }

    /// These keys are not in [`values`], which the previous release must accept.
    fn renders_sign_on_and_token_limits(&self) -> Result<()> {
        let mut values = values();
        values["config"]["web"] = json!({ "trusted_proxies": ["10.244.0.0/24"], "sso_secret_file": "sso" });
        values["config"]["account"][0]["realms"] = json!(["shop.example"]);
        let text = Value::from(self.objects(&values)?).to_string();
        let keys = ["trusted_proxies = [", "sso_secret_file = ", "realms = ["];
        expect_that(keys.iter().all(|key| text.contains(key)), || {
            format!("the configuration lacks one of {keys:?}")
        })
    }

    /// Runs `holdfast check` on the rendered configuration, with a pod's environment.
    fn config_is_accepted_by(&self, program: &Path) -> Result<()> {
        let objects = self.objects(&values())?;
        let map = objects
            .iter()
            .find(|object| object["kind"] == "ConfigMap" && object["metadata"]["name"] == "lns");
        let text = map.and_then(|map| map["data"]["holdfast.toml"].as_str()).unwrap_or_default();
        let has_wildcard = ["0.0.0.0:9701", "0.0.0.0:9702"]
            .iter()
            .any(|address| json!(objects).to_string().contains(address));
        expect_that(!has_wildcard, || "the metrics or the console listen on the anycast address too".into())?;
        let dir = tempfile::tempdir().map_err(|source| Error::io("configuration", source))?;
        for (name, text) in [("holdfast.toml", text), ("carrier", "its secret\n"), ("radius", "its secret")] {
            let file = dir.path().join(name);
            fs::write(&file, text).map_err(|source| Error::io(&file, source))?;
        }
        let check = finish(
            Command::new(program)
                .args(["check", "--elsewhere", "--config"])
                .arg(dir.path().join("holdfast.toml"))
                .env("HOLDFAST_NODE__ID", "lns-4")
                .env("HOLDFAST_CLUSTER__LISTEN", "10.0.0.5:1710")
                .stdin(Stdio::null()),
        )?;
        // During `helm upgrade`, the pods of the previous release read the new configuration too.
        expect_that(!check.contains("rollback"), || format!("the chart sets a new key: {check}"))?;
        expect_that(check.contains("no errors") && check.contains("5 members"), || check)
    }

    /// Renders the first example values of `docs/kubernetes.md`.
    fn renders_manual_example(&self) -> Result<()> {
        let page = include_str!("../../../docs/kubernetes.md");
        let values = page.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next());
        let file = yaml_file(values.unwrap_or_default())?;
        let rendered = finish(
            Command::new(self.programs.join("helm"))
                .args(["template", "lns", "--values"])
                .arg(file.path())
                .arg(&self.chart),
        )?;
        expect_that(rendered.contains("secret_file = \"carrier\""), || rendered)
    }

    fn reports_invalid_values(&self) -> Result<()> {
        let bad_values: [(&str, &[&str]); 15] = [
            ("replicas=10", &["/replicas", "9"]),
            ("config.ppp.mrru=1500", &["/config/ppp", "mrru"]),
            ("config.ppp.mru=99999", &["/config/ppp/mru", "9"]),
            ("config.l2tp.hello_interval=soon", &["hello_interval", "soon"]),
            ("config.lac[0].secret=5", &["/config/lac/0", "name"]),
            (
                "config.pool[0].name=p,config.pool[0].prefixes[0]=100.64.0.0x/16",
                &["/config/pool/0/prefixes/0", "100.64.0.0x/16"],
            ),
            ("test=null", &["missing propert", "test"]),
            ("config.http.listen={0.0.0.0:80}", &["/config", "http"]),
            ("config.tun.fast_path={eth3}", &["fastPathInterfaces and config.tun.fast_path"]),
            ("web.tlsSecret=", &["web.tlsSecret is missing"]),
            ("fullname=x", &["fullname"]),
            ("witnesses={7}", &["member 7 does not exist"]),
            ("lostNodes={lns 2}", &["/lostNodes/0", "lns 2"]),
            ("secrets=", &["`secrets` is empty", "config.lac[0].secret_file"]),
            ("certificates.source=cert-manager", &["certificates.issuer.name is missing"]),
        ];
        for (bad_value, words) in bad_values {
            let error = match self.render("helm", &values(), &["--set", bad_value]) {
                Ok(_) => return Err(Error::unmet(format!("{bad_value} is accepted"))),
                Err(error) => error.to_string(),
            };
            if let Some(missing) = words.iter().find(|word| !error.contains(**word)) {
                return Err(Error::unmet(format!("{bad_value}: the error lacks {missing:?}: {error}")));
            }
        }
        Ok(())
    }
}
