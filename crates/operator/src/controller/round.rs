//! One round for one group: look at everything, plan, take one step, tell.

use super::act::Means;
use super::look::Pods;
use super::servers::Servers;
use super::status::Outcome;
use super::{Failure, Kept, Operator, former, intent, look, secrets, status, wishes};
use crate::group::{Environment, Group};
use crate::kinds::{self, Beside, Kind};
use crate::objects;
use crate::plan::{Memory, Seen, Step, Wanted, awaits_backup, first_primary, next, stopped};
use kube::api::DynamicObject;

impl Operator {
    /// Takes the next step for the group that `object` wants.
    ///
    /// # Errors
    /// There was no next step, or it could not be taken.
    pub(super) async fn round(&self, kind: &Kind, object: &DynamicObject) -> Result<Step, Failure> {
        self.leader.check()?;
        if let Some(rival) = self.rivals.of(kind.group).await {
            return Err(Failure::Manifest(format!(
                "{rival} serves this kind, too; only one operator may"
            )));
        }
        let beside = self.beside(kind, object).await?;
        let (mut group, mut good, kept) = self.load(object, &beside).await?;
        let servers = secrets::servers(&self.hands, &group, good.as_ref()).await?;
        let pods = look::pods(self, &group, &servers, object).await?;
        for group in good.iter_mut().chain([&mut group]) {
            group.has_pods_without_internal_user = pods.some_lack_internal_user;
        }
        let seen = self.seen(object, &group, &beside, &servers, &pods, &kept.memory).await?;
        let wanted = intent::wanted(&group, good.as_ref(), &kept.memory.crew);
        group.fenced = stopped(&wanted, &seen);
        group.crew.clone_from(&kept.memory.crew);
        group.awaits_backup = awaits_backup(&wanted, &seen);
        let first = first_primary(&wanted, &seen);
        let shared = objects::shared(&group, first.as_deref());
        let mounted = intent::mounted(&shared);
        let mut obstacle = None;
        // Services lead to the former servers while there are any.
        if !seen.is_paused && seen.former.is_none() {
            obstacle = self.apply(shared, &group, &beside).await?;
            for (pod, _) in pods.mounted.iter().filter(|(_, known)| **known != mounted) {
                self.hands.mark_pod(&group.owner.namespace, pod, look::MOUNTED, &mounted).await?;
            }
        }
        let step = match &obstacle {
            Some(obstacle) if pods.seen.is_empty() => Step::Wait(obstacle.to_string()),
            _ => next(&wanted, &seen, &self.patience),
        };
        let means = Means {
            hands: &self.hands,
            servers: &servers,
            pods: &pods,
            group: &group,
            former: good.as_ref(),
            mounted: &mounted,
            first: first.as_deref().filter(|_| !kept.memory.has_begun),
            object,
            resource: &kind.resource(),
        };
        let taken = means.take(&step, kept.clone()).await;
        let rejection = taken.as_ref().err().filter(|failure| failure.reason().is_some());
        self.roll_back_if_rejected(&step, rejection.is_some(), &group, &wanted, kept).await?;
        let shown = match &taken {
            Err(failure) if failure.is_over_budget() => {
                Step::Wait(format!("{step}, as soon as a disruption budget allows it"))
            }
            _ => step.clone(),
        };
        let backups = look::backups(self, &group).await?;
        let outcome = Outcome { step: &shown, obstacle: obstacle.as_ref(), rejection };
        let status =
            status::of(&group, &wanted, &seen, &outcome, backups.as_ref(), &object.data["status"]);
        self.tell(kind, object, status).await?;
        taken.map_err(Failure::reported)?;
        self.note(kind, object, &step).await;
        if step == Step::Rest && obstacle.is_none() {
            // What is too much does no harm.
            let dropped = self.drop_unwanted(kind, object, &group, good.as_ref()).await;
            dropped.unwrap_or_else(|error| tracing::warn!("{}: {error}", group.owner.name));
        }
        Ok(step)
    }

    /// Returns the group of the current manifest, that of the last manifest that worked, and the stored state.
    async fn load(
        &self,
        object: &DynamicObject,
        beside: &Beside,
    ) -> Result<(Group, Option<Group>, Kept), Failure> {
        let group =
            kinds::read(object, beside).map_err(|error| Failure::Manifest(error.to_string()))?;
        let kept = Kept::read(&self.hands, &group.owner, self.environment.domain.as_ref()).await?;
        if group.follows.is_some() && kept.memory.has_begun {
            let reason = "a group that has had a primary cannot replicate from another server; create a new group";
            return Err(Failure::Manifest(reason.to_owned()));
        }
        let assigns_ids = look::assigns_ids(self, &group.owner.namespace).await?;
        let environment =
            Environment { domain: kept.domain(), assigns_ids, ..self.environment.clone() };
        let good = kept.manifest.as_ref().and_then(|spec| {
            let mut object = object.clone();
            object.data["spec"] = spec.clone();
            Some(Group { environment: environment.clone(), ..kinds::read(&object, beside).ok()? })
        });
        Ok((Group { environment, ..group }, good, kept))
    }

    /// Returns to the last manifest that worked if the API server keeps rejecting the pods of the current one. A quota rejects
    /// a pod briefly until the deletion of its predecessor is counted.
    async fn roll_back_if_rejected(
        &self,
        step: &Step,
        is_rejected: bool,
        group: &Group,
        wanted: &Wanted,
        kept: Kept,
    ) -> Result<(), Failure> {
        let Step::MakePod { member, is_former: false } = step else { return Ok(()) };
        let version = &wanted.templates.version;
        let key = format!("{} {} {version}", group.owner.uid, member.name);
        let since =
            self.sightings.since(&key, if is_rejected { "rejected" } else { "created" }).await;
        let is_new = wanted.former.as_ref().is_some_and(|former| former.version != *version);
        if !is_rejected || !is_new || since < self.patience.stuck {
            return Ok(());
        }
        let memory = Memory { refused: Some(version.clone()), ..kept.memory.clone() };
        kept.write(&self.hands, &memory, None).await
    }

    /// Everything that the planner looks at.
    async fn seen(
        &self,
        object: &DynamicObject,
        group: &Group,
        beside: &Beside,
        servers: &Servers,
        pods: &Pods,
        memory: &Memory,
    ) -> Result<Seen, Failure> {
        let has_pods = !pods.seen.is_empty();
        Ok(Seen {
            pods: pods.seen.clone(),
            claims: look::claims(self, group, memory).await?,
            memory: memory.clone(),
            is_paused: wishes::is_paused(object),
            fenced: wishes::fenced(object),
            promoted: wishes::promoted(object),
            former: if has_pods {
                None
            } else {
                former::look(self, group, servers, beside, memory.has_begun).await?
            },
            restorer: look::restorer(self, group, memory).await?,
        })
    }
}
