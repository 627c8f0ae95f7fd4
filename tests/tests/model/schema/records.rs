//! The record types of the application, and its rules for clients.

/// Declares them for one release. The next one passes the name of its new field.
macro_rules! records {
    ($(#[$mistake:meta])? $($barred:ident)?) => {
        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        pub(crate) struct Member {
            #[netabase(key)]
            user: u64,
            #[netabase(key)]
            team: u64,
            may_write: bool,
        }

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(json, unique(name = "by_name", fields(owner, lowercase(name))))]
        pub(crate) struct Project {
            #[netabase(key, generated)]
            id: u64,
            #[netabase(filter)]
            owner: u64,
            name: String,
        }

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(index(name = "by_board", fields(project, priority)))]
        #[netabase(index(name = "by_rank", with = rank, key_type = u64))]
        #[netabase(check = check_issue)]
        $(#[$mistake])?
        pub(crate) struct Issue {
            #[netabase(key, generated)]
            id: u64,
            #[netabase(filter)]
            owner: u64,
            #[netabase(references(Project, cascade))]
            project: u64,
            #[netabase(references(Self, cascade))]
            parent: Option<u64>,
            #[netabase(references(Self))]
            duplicate_of: Option<u64>,
            #[netabase(references(Project, clear))]
            moved_from: Option<u64>,
            #[netabase(references(Self, clear))]
            related: Vec<u64>,
            #[netabase(index)]
            labels: Vec<String>,
            #[netabase(index(words))]
            title: String,
            priority: u64,
            $(#[netabase(since = 2, index)] $barred: Option<u64>,)?
        }

        fn check_issue(issue: &Issue) -> Result<(), String> {
            if issue.title.contains(INVALID_WORD) { Err(INVALID_REASON.to_owned()) } else { Ok(()) }
        }

        fn check_task(task: &Task) -> Result<(), &'static str> {
            if task.priority == INVALID_PRIORITY { Err(INVALID_REASON) } else { Ok(()) }
        }

        fn check_note(note: &Note) -> Result<(), &'static str> {
            if note.priority == INVALID_PRIORITY { Err(INVALID_REASON) } else { Ok(()) }
        }

        fn rank(issue: &Issue) -> Option<u64> {
            (issue.priority > 0).then(|| 3 - issue.priority)
        }

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(ttl = "expires")]
        pub(crate) struct Claim {
            #[netabase(key)]
            id: u64,
            #[netabase(filter)]
            owner: u64,
            #[netabase(references(Issue))]
            issue: u64,
            #[netabase(references(Project, cascade))]
            paid_by: Option<u64>,
            #[netabase(unique)]
            desk: u64,
            expires: Option<SystemTime>,
        }

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(consistency = "eventual", merge_fields = false, check = check_task)]
        pub(crate) struct Task {
            #[netabase(key)]
            id: u64,
            #[netabase(filter)]
            owner: u64,
            #[netabase(index)]
            priority: u64,
            $(#[netabase(since = 2)] $barred: Option<u64>,)?
        }

        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        #[netabase(consistency = "eventual", merge_fields, check = check_note)]
        pub(crate) struct Note {
            #[netabase(key, scope)]
            team: u64,
            #[netabase(key)]
            id: u64,
            #[netabase(filter)]
            owner: u64,
            #[netabase(index)]
            priority: u64,
            #[netabase(merge)]
            likes: Counter,
            #[netabase(merge)]
            readers: Set<u64>,
            $(#[netabase(since = 2)] $barred: Option<u64>,)?
        }

        #[derive(NetabaseSchema)]
        pub(crate) enum App {
            Member(Member),
            Project(Project),
            Issue(Issue),
            Claim(Claim),
            Task(Task),
            Note(Note),
        }

        /// A token is the number of its user. The owner 0 stands for all users.
        pub(crate) fn rules() -> ClientRules<App, u64> {
            fn owns(user: &u64, owner: u64) -> bool {
                owner == 0 || owner == *user
            }

            ClientRules::new(|token| token.parse().ok())
                .allow_reads(|user, member: &Member| member.user == *user)
                .allow_reads(|_, _: &Project| true)
                .allow_reads(|user, issue: &Issue| owns(user, issue.owner) $(&& issue.$barred != Some(*user))?)
                .allow_reads(|user, claim: &Claim| owns(user, claim.owner))
                .allow_reads_by_key::<Task>(|user, key| key.0 % 3 != *user)
                .allow_scopes(|user, team: &u64, records: &AgreedRecords<App>| {
                    Ok(match records.get_record::<Member>((*user, *team))? {
                        Some(member) if member.may_write => ScopeAccess::Write,
                        Some(_) => ScopeAccess::Read,
                        None => ScopeAccess::None,
                    })
                })
                .allow_writes::<Project>(|user, old, new| old.into_iter().chain(new).all(|it| owns(user, it.owner)))
                .allow_writes::<Claim>(|user, old, new| old.into_iter().chain(new).all(|it| owns(user, it.owner)))
                .allow_writes::<Task>(|user, old, new| {
                    let mut both = old.into_iter().chain(new);
                    both.all(|it| it.id % 3 != *user && owns(user, it.owner) $(&& it.$barred != Some(*user))?)
                })
                .allow_writes::<Note>(|user, old, new| {
                    old.into_iter().chain(new).all(|it| owns(user, it.owner) $(&& it.$barred != Some(*user))?)
                        && new.is_none_or(|it| it.likes.value() <= 3)
                })
                .allow_writes_with::<Issue>(|user, old, new, records| {
                    let teams = records.query(Member::prefix(*user))?.len();
                    Ok(old.into_iter().chain(new).all(|it| {
                        owns(user, it.owner) && (it.priority < 3 || teams == 2) $(&& it.$barred != Some(*user))?
                    }))
                })
        }
    };
}
pub(super) use records;
