//! Parses the arguments of geo searches: the centre, the shape and the reply options.

use super::read_place;
use super::units::Unit;
use crate::args::Args;
use crate::command::{KeyAccess, KeySpec};
use crate::error::{CommandError, DataError};
use crate::number::{parse_f64, parse_i64};
use crate::values::direction::Direction;
use crate::values::geo::{Area, Place, Polygon, Shape};
use crate::values::sorted_set::SortedSetRef;

/// The command whose syntax is parsed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// GEORADIUS: coordinates and a radius come first.
    Radius(Storing),
    /// GEORADIUSBYMEMBER: a member and a radius come first.
    RadiusByMember(Storing),
    /// GEOSEARCH: options give the centre and the shape.
    Search,
    /// GEOSEARCHSTORE: like GEOSEARCH, but stores the result.
    SearchStore,
}

/// Whether a GEORADIUS variant accepts STORE and STOREDIST.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Storing {
    Allowed,
    Refused,
}

impl Form {
    const fn is_search(self) -> bool {
        matches!(self, Self::Search | Self::SearchStore)
    }

    const fn may_name_store(self) -> bool {
        matches!(
            self,
            Self::Radius(Storing::Allowed) | Self::RadiusByMember(Storing::Allowed)
        )
    }
}

/// The parsed arguments of a search.
pub(super) struct Options<'a> {
    centre: Option<Place>,
    shape: Option<(Shape, Unit)>,
    /// BYPOLYGON, which excludes a centre and any other shape.
    pub(super) polygon: Option<Polygon>,
    from_member: bool,
    /// The reply has the distance of each member.
    pub(super) with_distance: bool,
    /// The reply has the score of each member.
    pub(super) with_score: bool,
    /// The reply has the coordinates of each member.
    pub(super) with_place: bool,
    /// The order by distance.
    pub(super) order: Option<Direction>,
    /// COUNT: the maximum number of results.
    pub(super) count: Option<usize>,
    /// ANY: stop at the first `count` matches, which need not be the nearest.
    pub(super) any: bool,
    /// The destination key.
    pub(super) store: Option<&'a [u8]>,
    /// Distances are stored instead of geohashes.
    pub(super) stores_distances: bool,
}

impl<'a> Options<'a> {
    /// Parses the arguments after the key. As in Redis, members are looked up during parsing, so
    /// one that is not in `set` fails immediately. The lookup is skipped if the key is missing.
    pub(super) fn read(
        args: &mut Args<'a>,
        form: Form,
        set: Option<SortedSetRef<'_>>,
    ) -> Result<Self, CommandError> {
        let mut options = Self {
            centre: None,
            shape: None,
            polygon: None,
            from_member: false,
            with_distance: false,
            with_score: false,
            with_place: false,
            order: None,
            count: None,
            any: false,
            store: None,
            stores_distances: false,
        };
        options.read_head(args, form, set)?;
        while !args.is_done() {
            let known = options.read_plain(args)?
                || (form.may_name_store() && options.read_store(args)?)
                || (form.is_search() && options.read_search(args, form, set)?);
            if !known {
                return Err(CommandError::Syntax);
            }
        }
        options.check(args, form)?;
        if options.count.is_some() && !options.any {
            // COUNT without ANY returns the nearest members by default.
            options.order.get_or_insert(Direction::Forward);
        }
        Ok(options)
    }

    /// Parses the positional arguments of GEORADIUS and GEORADIUSBYMEMBER.
    fn read_head(
        &mut self,
        args: &mut Args<'a>,
        form: Form,
        set: Option<SortedSetRef<'_>>,
    ) -> Result<(), CommandError> {
        match form {
            Form::Radius(_) => {
                self.centre = Some(read_place(args)?);
                self.shape = Some(read_circle(args)?);
            }
            Form::RadiusByMember(_) => {
                self.centre = find(args.next()?, set)?;
                if set.is_some() {
                    self.shape = Some(read_circle(args)?);
                } else {
                    args.take(2)?;
                }
            }
            Form::Search | Form::SearchStore => {}
        }
        Ok(())
    }

    /// Parses an option common to all searches. Returns whether one matched.
    fn read_plain(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        if args.accept("WITHDIST") {
            self.with_distance = true;
        } else if args.accept("WITHHASH") {
            self.with_score = true;
        } else if args.accept("WITHCOORD") {
            self.with_place = true;
        } else if args.accept("ANY") {
            self.any = true;
        } else if args.accept("ASC") {
            self.order = Some(Direction::Forward);
        } else if args.accept("DESC") {
            self.order = Some(Direction::Backward);
        } else if args.remaining() > 1 && args.accept("COUNT") {
            let count = usize::try_from(args.next_i64()?).unwrap_or(0);
            if count == 0 {
                return Err(CommandError::GeoCountNotPositive);
            }
            self.count = Some(count);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Parses `STORE key` or `STOREDIST key` of the GEORADIUS variants.
    fn read_store(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        if args.remaining() < 2 {
            return Ok(false);
        }
        self.stores_distances = if args.accept("STORE") {
            false
        } else if args.accept("STOREDIST") {
            true
        } else {
            return Ok(false);
        };
        self.store = Some(args.next()?);
        Ok(true)
    }

    /// Parses an option specific to GEOSEARCH and GEOSEARCHSTORE.
    fn read_search(
        &mut self,
        args: &mut Args<'a>,
        form: Form,
        set: Option<SortedSetRef<'_>>,
    ) -> Result<bool, CommandError> {
        let is_box = |shape: Option<(Shape, Unit)>| matches!(shape, Some((Shape::Box { .. }, _)));
        let is_circle = |shape| matches!(shape, Some((Shape::Circle { .. }, _)));
        let follow = args.remaining() - 1;
        let has_area = self.has_member() || self.has_place() || self.shape.is_some();
        if form == Form::SearchStore && args.accept("STOREDIST") {
            self.stores_distances = true;
        } else if follow >= 2 && !has_area && args.accept("BYPOLYGON") {
            self.polygon = Some(read_polygon(args)?);
        } else if self.polygon.is_some() {
            return Ok(false);
        } else if follow >= 1 && !self.has_place() && args.accept("FROMMEMBER") {
            self.centre = find(args.next()?, set)?;
            self.from_member = true;
        } else if follow >= 2 && !self.has_member() && args.accept("FROMLONLAT") {
            self.centre = Some(read_place(args)?);
        } else if follow >= 2 && !is_box(self.shape) && args.accept("BYRADIUS") {
            self.shape = Some(read_circle(args)?);
        } else if follow >= 3 && !is_circle(self.shape) && args.accept("BYBOX") {
            self.shape = Some(read_box(args)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Whether the centre was given as a member.
    const fn has_member(&self) -> bool {
        self.from_member
    }

    /// Whether the centre was given as coordinates.
    const fn has_place(&self) -> bool {
        self.centre.is_some() && !self.from_member
    }

    fn check(&self, args: &Args<'_>, form: Form) -> Result<(), CommandError> {
        let has_details = self.with_distance || self.with_score || self.with_place;
        if has_details && form == Form::SearchStore {
            return Err(CommandError::StoredWithDetails("GEOSEARCHSTORE"));
        }
        if has_details && self.store.is_some() {
            return Err(CommandError::StoredWithDetails("STORE option in GEORADIUS"));
        }
        let name = || String::from_utf8_lossy(args.name()).into();
        let needs_area = form.is_search() && self.polygon.is_none();
        if needs_area && !self.has_member() && !self.has_place() {
            return Err(CommandError::NoCentre(name()));
        }
        if needs_area && self.shape.is_none() {
            return Err(CommandError::NoShape(name()));
        }
        if self.any && self.count.is_none() {
            return Err(CommandError::AnyWithoutCount);
        }
        Ok(())
    }

    /// The search area and its distance unit. `None` for a polygon, or if the centre is a member of
    /// a missing key.
    pub(super) fn area(&self) -> Option<(Area, Unit)> {
        let (centre, (shape, unit)) = (self.centre?, self.shape?);
        Some((Area { centre, shape }, unit))
    }
}

/// The keys of GEORADIUS and GEORADIUSBYMEMBER, whose options begin at `options_at`.
///
/// Only the last destination is written, but all are reported, as Redis reports both STORE and
/// STOREDIST. The order is that of the key specifications.
pub(super) fn radius_keys(words: &[&[u8]], options_at: usize) -> Vec<(usize, KeyAccess)> {
    let (mut stores, mut distance_stores) = (Vec::new(), Vec::new());
    let mut args = Args::new(words, options_at.min(words.len()));
    while args.remaining() > 1 {
        let value_at = words.len() - args.remaining() + 1;
        if args.accept("STORE") {
            stores.push(value_at);
        } else if args.accept("STOREDIST") {
            distance_stores.push(value_at);
        }
        // Skips the destination, or any other word.
        args.next().ok();
    }
    let source = words.get(1).map(|_| (1, KeySpec::READ.access));
    let destinations = stores.into_iter().chain(distance_stores);
    let destinations = destinations.map(|at| (at, KeySpec::OVERWRITE.access));
    source.into_iter().chain(destinations).collect()
}

/// A member's coordinates, or `None` if the key is missing.
fn find(member: &[u8], set: Option<SortedSetRef<'_>>) -> Result<Option<Place>, CommandError> {
    let Some(set) = set else {
        return Ok(None);
    };
    let score = set.score(member).ok_or(CommandError::NoSuchPlace)?;
    Ok(Some(Place::of_score(score)))
}

fn read_circle(args: &mut Args<'_>) -> Result<(Shape, Unit), CommandError> {
    let radius = parse_f64(args.next()?).ok_or(CommandError::RadiusNotANumber)?;
    if radius < 0.0 {
        return Err(CommandError::RadiusNegative);
    }
    let unit = Unit::read(args)?;
    let radius_m = unit.to_metres(radius);
    Ok((Shape::Circle { radius_m }, unit))
}

fn read_polygon(args: &mut Args<'_>) -> Result<Polygon, CommandError> {
    let count = parse_i64(args.next()?).and_then(|count| i32::try_from(count).ok());
    let count = usize::try_from(count.ok_or(DataError::VerticesCount)?).unwrap_or(0);
    if count < 3 || args.remaining() / 2 < count {
        return Err(DataError::VerticesTooFew.into());
    }
    let vertices = (0..count).map(|_| read_place(args));
    Ok(Polygon::new(vertices.collect::<Result<_, _>>()?))
}

fn read_box(args: &mut Args<'_>) -> Result<(Shape, Unit), CommandError> {
    let width = parse_f64(args.next()?).ok_or(CommandError::WidthNotANumber)?;
    let height = parse_f64(args.next()?).ok_or(CommandError::HeightNotANumber)?;
    if width < 0.0 || height < 0.0 {
        return Err(CommandError::BoxNegative);
    }
    let unit = Unit::read(args)?;
    let (half_width, half_height) = (width / 2.0, height / 2.0);
    let corner = (half_width * half_width + half_height * half_height).sqrt();
    let shape = Shape::Box {
        width_m: unit.to_metres(width),
        height_m: unit.to_metres(height),
        corner_m: unit.to_metres(corner),
    };
    Ok((shape, unit))
}
