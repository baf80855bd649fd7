//! A mount in its own PID namespace, as in a sidecar. All of its callers have the thread id 0.

use super::{Mounted, run, start};

const CONCURRENT_OPENS: &str = r#"python3 - <<'END'
import os
from concurrent.futures import ThreadPoolExecutor
def read(name):
    with open("sidecar/" + name) as file:
        return file.read()
def write(name, number):
    path = "other/new" if number % 3 == 0 else "other/" + name
    with open(path, "w") as file:
        file.write(f"{number} " * (1 + number % 4))
    os.rename(path, "other/" + name)
with ThreadPoolExecutor(16) as pool:
    for number in range(12):
        for name in "abcd":
            write(name, number)
        assert set(pool.map(read, "abcd" * 4)) == {f"{number} " * (1 + number % 4)}
    def follow(_):
        while (closed := number) < 50:
            words = read("a").split()
            assert int(words[0]) >= closed and words == words[:1] * (1 + int(words[0]) % 4), (closed, words)
    readers = pool.map(follow, range(4))
    while number < 50:
        write("a", number + 1)
        number += 1
    list(readers)
END"#;

#[test]
fn callers_without_thread_ids_see_current_content() {
    let Some(installation) = start("flock") else { return };
    let wrapper = "unshare --pid --kill-child";
    let _sidecar =
        Mounted::with_command(&installation, installation.command(), "sidecar", &["--cache-ttl=1h"], wrapper);
    let _other = Mounted::new(&installation, "other", &[]);
    run(&installation, CONCURRENT_OPENS);
    let script = r#"
        echo old >sidecar/f
        echo new >sidecar/f
        [[ $(<other/f) == new ]]
        flock sidecar/f bash -c '! flock --nonblock sidecar/f true && ! flock --nonblock other/f true'
        : >sidecar/f
        [[ -z $(<other/f) ]]"#;
    run(&installation, script);
}
