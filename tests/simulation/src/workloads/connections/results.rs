//! What a connection makes of the result of a request.

use super::connection::{
    Connection, MOVING_CHANNEL, PATTERN, Pending, Request, Watch, matches_pattern,
};
use super::counts::Count;
use super::sights::{Sight, has_unique_values};
use super::{Period, Records, Scene, log_end};
use crate::clients::Reply;
use crate::oracle::{Position, Touch};
use crate::rules::{Rule, Violation};

const LISTEN: &str = "SUBSCRIBE __redis__:invalidate";

impl Connection {
    /// Sends a command whose reply must agree with all that it believes, if that is anything.
    pub(super) fn probe(&mut self, scene: Scene<'_>) {
        if let Some(watch) = self.watch.take() {
            self.send(
                scene,
                Request::EmptyExec(watch),
                &["MULTI", "ECHO unchanged", "EXEC"],
            );
        } else if self.subscription.is_some() || self.notices.is_some() || !self.cache.is_empty() {
            let has_channel_moved = self.has_moving_channel
                && !scene.oracle.ownership.is_moving()
                && scene.owner_of(MOVING_CHANNEL) != Some(self.group());
            self.send(
                scene,
                Request::Probe { has_channel_moved },
                &["SUBSCRIBE probe"],
            );
        }
    }

    pub(super) fn on_result(
        &mut self,
        pending: Pending,
        reply: &Reply,
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<(), Violation> {
        let (end, sent_ms) = (pending.log_end, pending.sent_ms);
        match pending.request {
            Request::Subscribe(number) => {
                let subscription = &mut records.messages.subscriptions[number];
                subscription.confirmed_ms = Some(scene.now_ms);
                subscription.served_ms = sent_ms..=scene.now_ms;
            }
            Request::ShardSubscribe => self.has_moving_channel = true,
            Request::Probe { has_channel_moved } => {
                let is_deaf = has_channel_moved && self.has_moving_channel;
                Rule::Messages.forbid(
                    is_deaf.then(|| "is not told that its shard channel has moved".to_owned()),
                )?;
                self.on_probe((end, sent_ms), scene, records)?;
            }
            Request::Count(channel) => {
                self.on_count(reply.field(channel), vec![channel], sent_ms, scene, records)?;
            }
            Request::Publish(number) => {
                let mut names = vec![records.messages.channel_of(number)];
                names.extend(matches_pattern(names[0]).then_some(PATTERN));
                self.on_count(Some(reply), names, sent_ms, scene, records)?;
            }
            // Otherwise the WATCH has failed.
            Request::WatchedRead(place) if !self.is_useless => {
                self.watch = Some(Watch {
                    sight: Sight::of(place.clone(), self.group(), reply, scene)?,
                    since: (end, pending.leaders_count),
                    is_eager: !has_unique_values(&place),
                    place,
                });
            }
            Request::Exec(_, watch) | Request::EmptyExec(watch) => {
                self.on_exec(&watch, reply, end, scene, records)?;
            }
            Request::CachedRead(place) => {
                self.check_cache(end, scene, records)?;
                let is_current = self.target.is_none() || self.cache.awaited.take().is_some();
                // CLIENT CACHING may have failed.
                let sight = Sight::of(place, self.group(), reply, scene)?;
                if let Some(sight) = sight.filter(|_| is_current && !self.is_useless) {
                    self.cache.insert(sight);
                }
            }
            Request::TargetProbe(end) => self.cache.check(scene.oracle, end)?,
            Request::TargetId => {
                self.send_to_target(scene, Request::TargetSetup(reply.to_string()), LISTEN);
            }
            Request::TargetSetup(id) => {
                self.send(scene, Request::Setup, &["HELLO 3"]);
                let commands = [format!("{} REDIRECT {id}", self.cache.tracking)];
                self.send(scene, Request::Redirect, &commands);
            }
            _ => {}
        }
        Ok(())
    }

    fn on_probe(
        &mut self,
        (end, sent_ms): (Position, u64),
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<(), Violation> {
        if let Some(&number) = self.subscription.as_deref() {
            let subscription = &mut records.messages.subscriptions[number];
            (subscription.probed_ms, subscription.served_ms) = (sent_ms, sent_ms..=scene.now_ms);
            return Ok(());
        }
        if let Some(notices) = &mut self.notices {
            records.reach("notifications-judged");
            return notices.check(end, scene);
        }
        self.check_cache(end, scene, records)
    }

    /// The leader has made the changes up to `end` before the last command, so their invalidations precede its reply.
    fn check_cache(
        &mut self,
        end: Position,
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<(), Violation> {
        if self.was_redirected {
            records.reach("cache-judged-after-redirect");
        }
        if self.database != 0 {
            records.reach("other-database-judged");
        }
        self.send_to_target(scene, Request::TargetProbe(end), LISTEN);
        match self.target {
            Some(_) => Ok(()),
            None => self.cache.check(scene.oracle, end),
        }
    }

    fn on_count(
        &self,
        reply: Option<&Reply>,
        names: Vec<&'static str>,
        sent_ms: u64,
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<(), Violation> {
        let subscriptions = &records.messages.subscriptions;
        let count = Count::new(reply, names, (self.node, sent_ms), subscriptions, scene)?;
        records.counts.push((count, scene.period));
        Ok(())
    }

    /// `end` is where the log ended when EXEC was sent.
    fn on_exec(
        &self,
        watch: &Watch,
        reply: &Reply,
        end: Position,
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<(), Violation> {
        let key = &watch.place.key;
        let change = watch
            .sight
            .as_ref()
            .and_then(|it| it.first(Touch::Left, end, scene.oracle));
        if *reply != Reply::Value(None) {
            return Rule::Order
                .forbid(change.map(|at| format!("runs EXEC after {key} has changed at {at:?}")));
        }
        if change.is_some() && watch.is_eager {
            records.reach("watch-failed-by-other-workload");
        }
        match self.must_hold(watch, scene) {
            true => Err(format!("gets nil from EXEC for the untouched key {key}").into()),
            false => Ok(()),
        }
    }

    /// Whether the leader can tell that a watched key is as it was.
    fn must_hold(&self, Watch { place, since, .. }: &Watch, scene: Scene<'_>) -> bool {
        let (versions, leader) = (
            scene.oracle.versions(),
            scene.leader_of(place.key.as_bytes()),
        );
        // To a later leader, a write that was rolled back looks like a change. So does a flush of its database.
        let is_known_later = place.key.contains("own")
            && place.database == 0
            && !leader.is_some_and(|it| self.restarted.contains(&it));
        matches!(scene.period, Period::Planned { .. })
            && (is_known_later || scene.oracle.leaders_count() == since.1)
            && versions.between(place, since.0, log_end(scene)).is_empty()
            && !versions.newest(place).is_some_and(|it| it.has_ttl)
    }
}
