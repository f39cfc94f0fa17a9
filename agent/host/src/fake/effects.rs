//! The fake's implementation of [`Host`].

use super::*;

impl Host for Fake {
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.query()?;
        match self.unreadable.borrow().get(path) {
            Some(kind) => Err((*kind).into()),
            None => Ok(self.disk.borrow().files.get(path).map(|(bytes, _)| bytes.clone())),
        }
    }

    /// A fake snapshot is text. It is valid if it ends with a newline and does not contain the word "damaged".
    fn has_valid_checksum(&self, path: &Path) -> io::Result<bool> {
        let content = self.read(path)?.ok_or(io::ErrorKind::NotFound)?;
        Ok(content.ends_with(b"\n") && !String::from_utf8_lossy(&content).contains("damaged"))
    }

    fn read_etcd_version(&self, _: &Path) -> io::Result<model::role::etcd_version::EtcdVersion> {
        model::role::etcd_version::EtcdVersion::read(&self.etcd_cluster_version.borrow())
            .ok_or(io::ErrorKind::InvalidData.into())
    }

    /// Each line `KEY BASE64` of a fake snapshot is a live value, if its key starts with `/registry/`.
    fn read_etcd_values(&self, path: &Path, visit: crate::etcd_database::Visitor<'_>) -> io::Result<()> {
        use base64::Engine as _;
        let content = self.read(path)?.ok_or(io::ErrorKind::NotFound)?;
        let text = String::from_utf8_lossy(&content);
        for (key, value) in
            text.lines().filter(|line| line.starts_with("/registry/")).filter_map(|it| it.split_once(' '))
        {
            visit(
                key.as_bytes(),
                &base64::engine::general_purpose::STANDARD.decode(value).map_err(io::Error::other)?,
            );
        }
        Ok(())
    }

    /// What a URL leads to lies in `/fake/web`.
    fn download(&self, url: &str, digest: &str, to: &Path, room: u64) -> Result<(), StepError> {
        let path = url
            .strip_prefix(crate::download::FILE_SCHEME)
            .map_or_else(|| format!("/fake/web/{url}"), str::to_owned);
        let there = self.read(Path::new(&path));
        let content = there
            .ok()
            .flatten()
            .ok_or_else(|| StepError::transient(format!("cannot download {url}: 404"), ""))?;
        crate::download::fits(url, content.len() as u64, room)?;
        crate::download::check(url, digest, &model::digest::sha256(&content))?;
        self.write(to, &content, 0o644).map_err(|error| StepError::file("write", to, &error))
    }

    /// The bucket is `/fake/s3`, unless nobody answers there.
    fn upload(&self, _: &S3, name: &str, file: &Path) -> Result<(), StepError> {
        if self.s3_is_away.get() {
            return Err(StepError::transient("the S3 server is not responding", ""));
        }
        let content = self.text(&file.display().to_string()).expect("a file");
        self.put(&format!("/fake/s3/{name}"), &content);
        Ok(())
    }

    fn mode(&self, path: &Path) -> io::Result<Option<u32>> {
        self.query()?;
        Ok(self.disk.borrow().files.get(path).map(|(_, mode)| *mode))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.query()?;
        let disk = self.disk.borrow();
        let names: BTreeSet<String> = disk
            .files
            .keys()
            .filter_map(|p| {
                p.strip_prefix(path)
                    .ok()?
                    .components()
                    .next()
                    .map(|c| c.as_os_str().to_string_lossy().into_owned())
            })
            .collect();
        Ok(names.into_iter().collect())
    }

    fn hostname(&self) -> String {
        self.hostname.borrow().clone()
    }

    fn write(&self, path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
        let cut = self.effect(format!("write {}", path.display()))?;
        // Writes are atomic: half a write is none.
        if cut != Cut::Half {
            self.disk.borrow_mut().files.insert(path.to_owned(), (content.to_vec(), mode));
            self.before.borrow_mut().reach(path);
        }
        self.end(cut)
    }

    fn write_kernel(&self, path: &Path, value: &str) -> io::Result<()> {
        let cut = self.effect(format!("set {}", path.display()))?;
        self.disk.borrow_mut().files.insert(path.to_owned(), (value.into(), 0o644));
        self.end(cut)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let cut = self.effect(format!("remove {}", path.display()))?;
        self.disk.borrow_mut().files.retain(|p, _| !p.starts_with(path));
        self.before.borrow_mut().reach(path);
        self.end(cut)
    }

    fn set_hostname(&self, name: &str) -> io::Result<()> {
        let cut = self.effect(format!("set host name {name}"))?;
        *self.hostname.borrow_mut() = name.to_owned();
        self.end(cut)
    }

    fn run(&self, command: &Command) -> Result<Output, CommandError> {
        let failed = |reason: String| CommandError::Failed {
            command: command.to_string(),
            status: "exit status: 1".into(),
            // `systemctl is-active` prints the state on standard output also when it fails.
            output: if command.args.first().is_some_and(|a| a == "is-active") {
                Output { stdout: reason, stderr: String::new() }
            } else {
                Output { stdout: String::new(), stderr: reason }
            },
        };
        if command.program == "etcdutl" && self.lacks_etcdutl.get() {
            return Err(CommandError::Start {
                command: command.to_string(),
                source: io::ErrorKind::NotFound.into(),
            });
        }
        let cut = if command.query {
            self.log.borrow_mut().push(format!("query {command}"));
            if self.dead.get() {
                return Err(failed(self.error().to_string()));
            }
            self.query().map_err(|error| failed(error.to_string()))?;
            Cut::Before
        } else {
            self.effect(format!("run {command}")).map_err(|e| failed(e.to_string()))?
        };
        if self.hangs.borrow().as_ref() == Some(&command.program) {
            let (command, seconds) = (command.to_string(), command.timeout.as_secs());
            return Err(CommandError::Timeout { command, seconds, output: Output::default() });
        }
        let stdout = self.program(command, cut == Cut::Half).map_err(failed)?;
        self.end(cut).map_err(|e| failed(e.to_string()))?;
        Ok(Output { stdout, stderr: String::new() })
    }

    fn run_watched(
        &self,
        command: &Command,
        _: Duration,
        meanwhile: &mut dyn FnMut() -> ControlFlow<()>,
    ) -> Result<Output, CommandError> {
        let _ = meanwhile();
        let result = self.run(command)?;
        match meanwhile() {
            ControlFlow::Continue(()) => Ok(result),
            ControlFlow::Break(()) => {
                Err(CommandError::Ended { command: command.to_string(), output: result })
            }
        }
    }

    fn sync(&self) {
        if !self.dead.get() {
            self.before.take();
        }
    }

    fn request(
        &self,
        server: &Server,
        credentials: &Credentials,
        request: &Request<'_>,
        timeout: Duration,
    ) -> Result<String, KubeError> {
        // Nobody refuses a connection to a machine without power.
        if self.cluster.borrow().away.is_some_and(|ip| server.address.ip() == ip) {
            self.sleep(timeout);
        }
        let gone = || KubeError::Unreachable {
            address: server.address.into(),
            reason: "connection refused".into(),
            timed_out: false,
        };
        if self.dead.get() {
            return Err(gone());
        }
        if let Credentials::Certificate(pair) = credentials
            && model::pki::end_of(pair.expose()).is_some_and(|end| end < crate::date(self))
        {
            let (address, path) = (server.address, request.path.into());
            return Err(KubeError::Status {
                address: address.into(),
                status: 401,
                path,
                message: "Unauthorized".into(),
            });
        }
        let cut = match request.method {
            Method::Get => Cut::Before,
            // etcd takes these questions by POST.
            _ if ["/v3/kv/range", "/v3/maintenance/status"].contains(&request.path) => Cut::Before,
            _ if request.path == FORMATION_PATH && request.body.is_some_and(|body| *body == "state") => {
                Cut::Before
            }
            method => self.effect(format!("{method:?} {}", request.path)).map_err(|_| gone())?,
        };
        let answer = self.answer(server, request)?;
        self.end(cut).map_err(|_| gone())?;
        Ok(answer)
    }

    fn read_url(&self, url: &str, _: Duration) -> Result<String, StepError> {
        Err(StepError::transient(format!("{url}: connection refused"), "the fake host has no HTTP server"))
    }

    fn accepts(&self, address: SocketAddr, _: Duration) -> bool {
        self.takes_connections(address)
    }

    fn callers(
        &self,
        _: SocketAddr,
        _: Duration,
    ) -> io::Result<std::collections::BTreeSet<std::net::IpAddr>> {
        Ok(self.text("/fake/callers").iter().flat_map(|text| text.parse()).collect())
    }

    fn resolve(&self, _: &str) -> io::Result<Vec<Ipv4Addr>> {
        Ok(vec![Ipv4Addr::new(10, 0, 0, 10)])
    }

    fn usage(&self) -> (f64, f64) {
        (0.0, 0.0)
    }

    fn now(&self) -> Duration {
        self.clock.get()
    }

    fn wall_clock(&self) -> u64 {
        match self.wrong_clock.get() {
            Some((seconds, until)) if self.clock.get() < until => seconds + self.clock.get().as_secs(),
            _ => 1_900_000_000 + self.clock.get().as_secs(),
        }
    }

    fn rely_on(&self, clock: Option<Clock>) {
        self.relied_on.set(clock);
    }

    fn relied_on(&self) -> Option<Clock> {
        self.relied_on.get()
    }

    fn sleep(&self, duration: Duration) {
        self.clock.set(self.clock.get() + duration);
    }

    fn signal(&self, program: &str, action: crate::PauseAction) -> io::Result<()> {
        self.log.borrow_mut().push(format!("signal {program} {action:?}"));
        Ok(())
    }

    fn random(&self) -> f64 {
        0.5
    }

    fn is_held_elsewhere(&self, _: Ipv4Addr) -> io::Result<bool> {
        Ok(self.has("/fake/twin"))
    }

    /// Answers as a network without other machines.
    fn ask_link(&self, _: &str, _: &[Ipv4Addr]) -> io::Result<crate::link::Heard> {
        Ok(crate::link::Heard::default())
    }
}
