//! Writes one metric in one statement, through prometheus-client's encoder.

use std::fmt::{self, Display};
use std::time::Duration;

use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use crate::report::Histogram;

pub(super) struct Writer<'a>(DescriptorEncoder<'a>);

impl<'a> Writer<'a> {
    pub(super) const fn new(encoder: DescriptorEncoder<'a>) -> Self {
        Self(encoder)
    }

    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str) -> Metric<'_, 'a> {
        self.metric(name, help, MetricType::Gauge)
    }

    /// The encoder appends `_total` to the name.
    pub(super) fn counter(&mut self, name: &'static str, help: &'static str) -> Metric<'_, 'a> {
        self.metric(name, help, MetricType::Counter)
    }

    pub(super) fn histogram(&mut self, name: &str, help: &str, of: &Histogram) -> fmt::Result {
        let mut encoder = self
            .0
            .encode_descriptor(name, help, None, MetricType::Histogram)?;
        encoder.encode_histogram::<NoLabelSet>(of.seconds, of.count(), &of.buckets, None)
    }

    fn metric(
        &mut self,
        name: &'static str,
        help: &'static str,
        kind: MetricType,
    ) -> Metric<'_, 'a> {
        Metric {
            encoder: &mut self.0,
            name,
            help,
            kind,
        }
    }
}

/// A gauge or counter that has no samples yet.
pub(super) struct Metric<'w, 'a> {
    encoder: &'w mut DescriptorEncoder<'a>,
    name: &'static str,
    help: &'static str,
    kind: MetricType,
}

impl Metric<'_, '_> {
    /// Writes its only sample.
    pub(super) fn is(self, figure: impl Figure) -> fmt::Result {
        let encoder = self
            .encoder
            .encode_descriptor(self.name, self.help, None, self.kind)?;
        write_sample(encoder, self.kind, figure.value())
    }

    /// Writes its only sample, with these labels.
    pub(super) fn labeled<const COUNT: usize>(
        self,
        labels: [(&str, &str); COUNT],
        figure: impl Figure,
    ) -> fmt::Result {
        let mut encoder = self
            .encoder
            .encode_descriptor(self.name, self.help, None, self.kind)?;
        write_sample(encoder.encode_family(&labels)?, self.kind, figure.value())
    }

    /// Writes one sample for each value of `label`.
    pub(super) fn by(
        self,
        label: &str,
        samples: impl IntoIterator<Item = (impl Display, impl Figure)>,
    ) -> fmt::Result {
        let samples = samples.into_iter();
        self.each(samples.map(|(value, figure)| ([(label, value.to_string())], figure)))
    }

    /// Writes one sample for each set of labels.
    pub(super) fn each<'l, const COUNT: usize>(
        self,
        samples: impl Iterator<Item = ([(&'l str, String); COUNT], impl Figure)>,
    ) -> fmt::Result {
        let mut encoder = self
            .encoder
            .encode_descriptor(self.name, self.help, None, self.kind)?;
        for (labels, figure) in samples {
            write_sample(encoder.encode_family(&labels)?, self.kind, figure.value())?;
        }
        Ok(())
    }
}

fn write_sample(
    mut encoder: MetricEncoder<'_>,
    kind: MetricType,
    value: Option<Value>,
) -> fmt::Result {
    match (kind, value) {
        (_, None) => Ok(()),
        (MetricType::Counter, Some(Value::Whole(value))) => {
            encoder.encode_counter::<NoLabelSet, _, u64>(&value, None)
        }
        (MetricType::Counter, Some(Value::Real(value))) => {
            encoder.encode_counter::<NoLabelSet, _, u64>(&value, None)
        }
        (_, Some(Value::Whole(value))) => encoder.encode_gauge(&value),
        (_, Some(Value::Real(value))) => encoder.encode_gauge(&value),
    }
}

pub(super) enum Value {
    Whole(u64),
    Real(f64),
}

/// What a sample can be made of.
pub(super) trait Figure {
    /// `None` if it is unknown.
    fn value(self) -> Option<Value>;
}

impl Figure for u64 {
    fn value(self) -> Option<Value> {
        Some(Value::Whole(self))
    }
}

impl Figure for f64 {
    fn value(self) -> Option<Value> {
        Some(Value::Real(self))
    }
}

impl Figure for bool {
    fn value(self) -> Option<Value> {
        u64::from(self).value()
    }
}

impl Figure for Duration {
    fn value(self) -> Option<Value> {
        self.as_secs_f64().value()
    }
}

impl<Known: Figure> Figure for Option<Known> {
    fn value(self) -> Option<Value> {
        self?.value()
    }
}
