//! Parses the output of `systemctl show` (systemd: `src/systemctl/systemctl-show.c`).

/// Lines of `Name=value`. A property with several commands or files has a line for each.
#[derive(Clone, Copy)]
pub struct Properties<'t>(pub &'t str);

/// An entry of a property such as `ExecStart`.
pub struct Command<'t> {
    pub path: &'t str,
    /// The words after the program's name. systemd prints an argument with spaces as several.
    pub arguments: Vec<&'t str>,
    pub may_fail: bool,
}

/// An entry of `EnvironmentFiles`.
pub struct EnvironmentFile<'t> {
    pub path: &'t str,
    pub is_optional: bool,
}

impl<'t> Properties<'t> {
    pub fn all(self, name: &str) -> impl Iterator<Item = &'t str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns a property, or empty text if it is absent.
    pub fn get(self, name: &str) -> &'t str {
        self.all(name).next().unwrap_or_default()
    }

    /// Returns the entries of properties that are lists.
    pub fn words(self, names: &[&str]) -> impl Iterator<Item = &'t str> {
        names.iter().flat_map(move |name| self.get(name).split_whitespace())
    }

    /// Parses lines such as `{ path=/bin/a ; argv[]=/bin/a -b ; ignore_errors=no ; ... }`.
    pub fn commands(self, name: &str) -> impl Iterator<Item = Command<'t>> {
        self.all(name).filter_map(|line| {
            let (path, rest) = line.strip_prefix("{ path=")?.split_once(" ; argv[]=")?;
            let (words, rest) = rest.rsplit_once(" ; ignore_errors=")?;
            let arguments = words.split_whitespace().skip(1).collect();
            Some(Command { path, arguments, may_fail: rest.starts_with("yes") })
        })
    }

    /// Parses lines such as `/etc/default/kubelet (ignore_errors=yes)`.
    pub fn environment_files(self) -> impl Iterator<Item = EnvironmentFile<'t>> {
        self.all("EnvironmentFiles").filter_map(|line| {
            let (path, rest) = line.rsplit_once(" (ignore_errors=")?;
            Some(EnvironmentFile { path, is_optional: rest.starts_with("yes") })
        })
    }
}

impl Command<'_> {
    pub fn file_name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

impl EnvironmentFile<'_> {
    pub fn is_pattern(&self) -> bool {
        self.path.contains(['*', '?', '['])
    }
}
