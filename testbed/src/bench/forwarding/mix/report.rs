//! Formats the results of `bench --isp-mix` and the ratios between them.

use std::fmt;

use serde::Serialize;

use super::super::results::MinMedianMax;
use super::ServerVariant::{
    self, BaselineLimited, BaselinePoliced, BaselineUnlimited, L2tpns, Limited, Policed, Unlimited,
};
use super::Workload::{self, Downloads, Mix};

/// The comparisons printed for a server whose configuration the baseline has as `baseline`.
fn comparisons(baseline: ServerVariant) -> [(&'static str, Workload, ServerVariant); 4] {
    [
        ("mix, against l2tpns", Mix, L2tpns),
        ("mix, against no rate limits", Mix, Unlimited),
        ("mix, against the baseline", Mix, baseline),
        ("downloads at their limit, against the baseline", Downloads, baseline),
    ]
}

/// Result of one server under one workload. The rates include only forwarded packets.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct TrafficMixMeasurement {
    pub subject: ServerVariant,
    pub workload: Workload,
    pub downloads: u32,
    pub packets_per_cpu_second: f64,
    pub bits_per_cpu_second: f64,
    pub busy_percent: f64,
    /// Delivered packets in percent of the planned rate, which has all downloads exactly at their limit.
    pub delivered_percent: f64,
    /// The downloads' share of all bytes.
    pub download_share_percent: f64,
    pub mixed_loss_percent: f64,
}

/// Results of [`super::isp_mix`], in round order.
#[derive(Debug, Default, Serialize)]
pub(crate) struct TrafficMixResult {
    measurements: Vec<TrafficMixMeasurement>,
}

impl TrafficMixResult {
    pub(super) fn add(&mut self, measured: TrafficMixMeasurement) {
        self.measurements.push(measured);
    }

    fn rounds(
        &self,
        workload: Workload,
        subject: ServerVariant,
    ) -> impl Iterator<Item = &TrafficMixMeasurement> {
        let all = self.measurements.iter();
        all.filter(move |one| (one.workload, one.subject) == (workload, subject))
    }
}

impl fmt::Display for TrafficMixMeasurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:<28} {:>5.0} k packets/s per core, {:>3.0} % busy; {:>3.0} % of the load delivered, {:>2} downloads with {:>3.0} % \
             of the bytes, other loss {:.2} %",
            format!("{:?}, {:?}:", self.workload, self.subject),
            self.packets_per_cpu_second / 1e3,
            self.busy_percent,
            self.delivered_percent,
            self.downloads,
            self.download_share_percent,
            self.mixed_loss_percent
        )
    }
}

impl fmt::Display for TrafficMixResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "isp-mix, as the median (minimum to maximum) of the rounds")?;
        let mut line = |mode: &str, name: &str, values: Vec<f64>| {
            MinMedianMax::of(&values).map_or(Ok(()), |range| {
                let MinMedianMax { minimum, median, maximum } = range;
                write!(f, "\n  {mode:<10} {name:<48} {median:>6.2} ({minimum:.2} to {maximum:.2})")
            })
        };
        for (mode, subject, baseline) in [
            ("shaped", Limited, BaselineLimited),
            ("policed", Policed, BaselinePoliced),
            ("unlimited", Unlimited, BaselineUnlimited),
        ] {
            let own =
                |metric: fn(&TrafficMixMeasurement) -> f64| self.rounds(Mix, subject).map(metric).collect();
            line(mode, "mix, million packets/s per core", own(|one| one.packets_per_cpu_second / 1e6))?;
            line(mode, "mix, Gbit/s per core", own(|one| one.bits_per_cpu_second / 1e9))?;
            for (name, workload, other) in
                comparisons(baseline).iter().filter(|(.., other)| *other != subject)
            {
                let pairs = self.rounds(*workload, subject).zip(self.rounds(*workload, *other));
                let ratios =
                    pairs.map(|(one, other)| one.packets_per_cpu_second / other.packets_per_cpu_second);
                line(mode, name, ratios.collect())?;
            }
        }
        Ok(())
    }
}
