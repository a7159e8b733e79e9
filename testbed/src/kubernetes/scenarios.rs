//! The Kubernetes scenarios: upgrades, rollbacks, scaling, drains, and lost pods and nodes.

use std::time::{Duration, Instant};

use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_host::Result;
use holdfast_host::command::run;
use holdfast_lab::error::expect_that;
use serde_json::{Value, json};

use super::fixture::HelmChartFixture;
use super::isp_network;
use super::release::{HelmRelease, pod};

/// A scenario's name, description and entry point.
#[derive(Debug)]
pub(crate) struct Scenario {
    pub name: &'static str,
    pub about: &'static str,
    /// How many Kubernetes nodes it needs.
    pub nodes: u8,
    pub play: fn(&mut HelmChartFixture) -> Result<()>,
}

/// All scenarios, in an order in which they can run on one installation.
pub(crate) const ALL: &[Scenario] = &[
    Scenario {
        name: "call",
        nodes: 3,
        about: "`helm test` places a call from inside the cluster",
        play: |stage| stage.measure("`helm test`", |stage| stage.release.test()),
    },
    Scenario { name: "image", nodes: 3, about: "`helm upgrade` to another image", play: image },
    Scenario {
        name: "rollback",
        nodes: 3,
        about: "`helm rollback` to the previous release",
        play: |stage| {
            stage
                .measure("rollback", |stage| stage.release.roll_back().and_then(|()| stage.release.settle(3)))
        },
    },
    Scenario { name: "pod", nodes: 3, about: "delete a pod, once gracefully and once by force", play: pods },
    Scenario {
        name: "configuration",
        nodes: 3,
        about: "`helm upgrade` with a changed pool (reload), then with a key that needs a restart",
        play: configuration,
    },
    Scenario {
        name: "secret",
        nodes: 3,
        about: "change a subscriber's password in the Secret",
        play: secret,
    },
    Scenario {
        name: "drain",
        nodes: 4,
        about: "drain each Kubernetes node that runs a member, one at a time",
        play: drain,
    },
    Scenario { name: "grow", nodes: 5, about: "scale from three members to five and back", play: grow },
    Scenario {
        name: "node",
        nodes: 4,
        about: "lose a Kubernetes node and its disk permanently, then replace the node",
        play: node,
    },
    Scenario {
        name: "witness",
        nodes: 3,
        about: "turn the last member into a witness and back",
        play: witness,
    },
];

/// Returns the named scenarios, or all of them if `names` is empty.
pub(crate) fn named(names: &[String]) -> std::result::Result<Vec<&'static Scenario>, String> {
    let find = |name: &String| {
        let scenario = ALL.iter().find(|scenario| scenario.name == *name);
        scenario.ok_or_else(|| format!("unknown scenario {name}; see --list"))
    };
    match names {
        [] => Ok(ALL.iter().collect()),
        names => names.iter().map(find).collect(),
    }
}

/// Upgrades an installation of the previous release, rolls it back, upgrades it again and finalizes the upgrade.
pub(crate) fn upgrade_from_previous_release(fixture: &mut HelmChartFixture) -> Result<()> {
    let upgrade = |fixture: &mut HelmChartFixture| {
        fixture.release.upgrade(|values| values["image"]["tag"] = "test-1".into())?;
        fixture.release.settle(3)
    };
    fixture.measure("upgrade from the previous release", upgrade)?;
    fixture.measure("rollback to the previous release", |fixture| {
        fixture.release.roll_back().and_then(|()| fixture.release.settle(3))
    })?;
    fixture.measure("second upgrade and finalization", |fixture| {
        upgrade(fixture)?;
        let exec = ["exec", &pod(1), "--container=holdfast", "--", "holdfast"];
        fixture.release.kubectl(&[&exec[..], &["cluster", "finalize"]].concat())?;
        fixture
            .release
            .wait_for(2, &["cluster", "status"], |status| status["table_version"] == COMMAND_VERSION)
    })
}

fn image(fixture: &mut HelmChartFixture) -> Result<()> {
    fixture.measure("upgrade to another image", |fixture| {
        // The hooks of the previous release may have failed.
        fixture.release.kubectl(&["delete", "events", "--field-selector=reason=FailedPreStopHook"])?;
        fixture.release.upgrade(|values| values["image"]["tag"] = "test-2".into())?;
        fixture.release.settle(3)?;
        let failed =
            fixture.release.kubectl(&["get", "events", "--field-selector=reason=FailedPreStopHook"])?;
        expect_that(failed.trim().is_empty(), || format!("a container has ended too early:\n{failed}"))
    })
}

fn pods(fixture: &mut HelmChartFixture) -> Result<()> {
    fixture.measure("a pod is deleted", |fixture| {
        fixture.release.kubectl(&["delete", "pod", &pod(2)])?;
        fixture.release.settle(3)
    })?;
    fixture.measure("a pod is deleted by force", |fixture| {
        fixture.release.kubectl(&["delete", "pod", &pod(3), "--grace-period=0", "--force"])?;
        fixture.release.settle(3)
    })
}

fn configuration(fixture: &mut HelmChartFixture) -> Result<()> {
    let started = |release: &HelmRelease| {
        release.kubectl(&["get", "pods", "--output=jsonpath={..containerStatuses[*].containerID}"])
    };
    fixture.measure("another pool", |fixture| {
        let before = started(&fixture.release)?;
        let pool = json!({ "name": "more", "prefixes": ["100.65.0.0/16"] });
        fixture.release.upgrade(|values| {
            let pools = values["config"]["pool"].as_array_mut();
            pools.expect("there are pools").push(pool);
        })?;
        for member in 1..=3 {
            let is_more = |pool: &Value| pool["name"] == "more";
            let has_pool =
                |status: &Value| status["pools"].as_array().is_some_and(|pools| pools.iter().any(is_more));
            fixture.release.wait_for(member, &["status"], has_pool)?;
        }
        let after = started(&fixture.release)?;
        expect_that(before == after, || format!("a pod was restarted for a pool: {before} became {after}"))
    })?;
    fixture.measure("a key that needs restarts", |fixture| {
        fixture.release.upgrade(|values| values["config"]["tun"] = json!({ "mtu": 1480 }))?;
        fixture.release.settle(3)
    })
}

/// Changes the password. `helm test` uses the new one at once, and succeeds when the members have received it
/// too.
fn secret(fixture: &mut HelmChartFixture) -> Result<()> {
    fixture.measure("another password in the Secret", |fixture| {
        let patch = json!({ "stringData": { "password": "another one" } }).to_string();
        fixture.release.kubectl(&["patch", "secret", "secrets", "--patch", &patch])?;
        let until = Instant::now() + Duration::from_secs(240);
        while let Err(error) = fixture.release.test() {
            if Instant::now() > until {
                return Err(error);
            }
        }
        Ok(())
    })
}

fn witness(fixture: &mut HelmChartFixture) -> Result<()> {
    fixture.measure("a member becomes a witness", |fixture| {
        fixture.release.upgrade(|values| values["witnesses"] = json!([3]))?;
        fixture.release.settle_with(3, Some(3))
    })?;
    fixture.measure("it serves again", |fixture| {
        fixture.release.upgrade(|values| values["witnesses"] = json!([]))?;
        fixture.release.settle(3)
    })
}

fn drain(fixture: &mut HelmChartFixture) -> Result<()> {
    for member in 1..=3 {
        fixture.measure(&format!("the node of member {member} is drained"), |fixture| {
            let release = &fixture.release;
            let node = release.node_of(member)?;
            release.kubectl(&["drain", &node, "--ignore-daemonsets", "--delete-emptydir-data"])?;
            release.settle(3)?;
            release.kubectl(&["uncordon", &node]).map(drop)
        })?;
    }
    Ok(())
}

fn grow(fixture: &mut HelmChartFixture) -> Result<()> {
    for members in [5, 3] {
        fixture.measure(&format!("{members} members"), |fixture| {
            fixture.release.upgrade(|values| values["replicas"] = members.into())?;
            fixture.release.settle(members)
        })?;
    }
    Ok(())
}

fn node(fixture: &mut HelmChartFixture) -> Result<()> {
    let Some(destroy) = fixture.destroy.clone() else {
        println!("  skipped: --destroy COMMAND is missing");
        return Ok(());
    };
    let claim = format!("data-{}", pod(2));
    let volume = |release: &HelmRelease| {
        release.kubectl(&["get", "pvc", &claim, "--output=jsonpath={.spec.volumeName}"])
    };
    let (node, old) = (fixture.release.node_of(2)?, volume(&fixture.release)?);
    if fixture.release.kubectl(&["get", "pv", &old, "--output=jsonpath={.spec.nodeAffinity}"])?.is_empty() {
        // Makes a network volume a local disk of the node.
        let term = json!({ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": [node] }] });
        let patch = json!({ "spec": { "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } } } });
        fixture.release.kubectl(&["patch", "pv", &old, "--patch", &patch.to_string()])?;
    }
    fixture.measure("a node is lost permanently", |fixture| {
        run(&mut isp_network::command(&destroy, &node))?;
        fixture.release.upgrade(|values| values["lostNodes"] = json!([node]))?;
        fixture.release.settle(3)
    })?;
    expect_that(volume(&fixture.release)? != old, || {
        format!("the member still has the volume {old} of the lost node")
    })
}
