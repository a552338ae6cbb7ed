//! Tests of the lab itself: hosts are reserved exclusively and wiped, and each injected fault has its documented
//! effect.

mod lab {
    use quorate_testkit::lab::{Lab, LabHost};
    use quorate_testkit::until::until;
    use std::time::Duration;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpStream;
    use tokio::time::timeout;

    const TIMEOUT: Duration = Duration::from_secs(20);

    /// Whether sshd sends its banner. A frozen host still accepts connections, but sends nothing.
    async fn sends_ssh_banner(host: &LabHost, deadline: Duration) -> bool {
        let greeting = async {
            let mut stream = TcpStream::connect((host.address.as_str(), 22)).await.ok()?;
            let mut start = [0; 4];
            stream.read_exact(&mut start).await.ok()?;
            Some(&start == b"SSH-")
        };
        timeout(deadline, greeting).await == Ok(Some(true))
    }

    /// Like `sends_ssh_banner` with a short timeout, for polling and for hosts that must not respond. A healthy sshd
    /// can take longer under load.
    async fn ssh_responds_within_a_second(host: &LabHost) -> bool {
        sends_ssh_banner(host, Duration::from_secs(1)).await
    }

    async fn can_ping(lab: &Lab, from: &LabHost, to: &LabHost) -> bool {
        lab.try_exec(from, &format!("ping -c 1 -W 1 {}", to.address)).await.status.success()
    }

    #[tokio::test]
    async fn reserved_hosts_are_exclusive_and_start_wiped() {
        let (first, second) = (Lab::reserve(1).await, Lab::reserve(1).await);
        let used = first.hosts()[0].clone();
        assert_ne!(used, second.hosts()[0]);
        let keys = first.host_keys(&used);
        first.exec(&used, "touch /root/trace").await;
        first.kill(&used).await;
        drop((first, second));

        let all = Lab::reserve(2).await;
        for host in all.hosts() {
            assert!(!all.try_exec(host, "test -e /root/trace").await.status.success(), "{} is not new", host.name);
            assert!(sends_ssh_banner(host, TIMEOUT).await, "{} is off", host.name);
            assert!(*host != used || all.host_keys(host) != keys);
        }
    }

    #[tokio::test]
    async fn each_fault_takes_effect_and_can_be_reverted() {
        let lab = Lab::reserve(2).await;
        let [host, other] = lab.hosts() else { unreachable!("two hosts were leased") };

        lab.partition(host, &[other]).await;
        assert!(
            !can_ping(&lab, other, host).await && sends_ssh_banner(host, TIMEOUT).await,
            "the host is unreachable from its peer but reachable from this machine"
        );
        lab.heal(host).await;
        until(TIMEOUT, "the partition to heal", async || can_ping(&lab, other, host).await).await;

        lab.unplug(host).await;
        assert!(
            !ssh_responds_within_a_second(host).await && lab.exec(host, "hostname").await.trim() == host.name,
            "the host is offline but still running"
        );
        lab.heal(host).await;
        until(TIMEOUT, "the host is back online", async || ssh_responds_within_a_second(host).await).await;

        lab.pause(host).await;
        assert!(!ssh_responds_within_a_second(host).await, "a frozen host responded");
        lab.resume(host).await;
        until(TIMEOUT, "the resumed host responds", async || ssh_responds_within_a_second(host).await).await;

        lab.exec(host, "touch /root/kept").await;
        lab.kill(host).await;
        assert!(!ssh_responds_within_a_second(host).await, "a powered-off host responded");
        lab.start(host).await;
        assert!(
            sends_ssh_banner(host, TIMEOUT).await && lab.try_exec(host, "test -e /root/kept").await.status.success(),
            "the disk is lost"
        );

        lab.wipe(host).await;
        assert!(!lab.try_exec(host, "test -e /root/kept").await.status.success(), "a wiped host has its old disk");
    }

    #[tokio::test]
    async fn fake_program_runs_in_place_of_the_named_command_on_a_lab_host() {
        let lab = Lab::reserve(1).await;
        let host = &lab.hosts()[0];
        lab.fake_program(host, "getenforce", "echo Enforcing").await;
        assert_eq!(lab.exec(host, "getenforce").await, "Enforcing\n");
    }
}
