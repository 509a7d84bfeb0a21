# Mounts a new overlay on a sandbox's /work for each byte on its standard input, and answers with a byte (work-overlay.ts). The agent asks
# only while no command runs. This process is outside the sandbox's PID namespace, so no process that a command can see has a capability.
#
# PLAN has the architecture, a process of the sandbox, and the number of layers, and WORK the working directory. ALIASES has pairs of a mount
# point and a folder of the overlay, in hexadecimal digits. Like supervisor.pl, it loads no module.
use v5.14;

my ($arch, $pid, $layers) = split ' ', $ENV{PLAN};
my ($SETNS, $MOUNT, $UMOUNT) = @{ { x64 => [308, 165, 166], arm64 => [268, 40, 39] }->{$arch} };
my ($NS_GET_USERNS, $CLONE_NEWUSER, $CLONE_NEWNS, $NOSUID_NODEV, $MS_BIND, $MNT_DETACH) = (0xb701, 0x10000000, 0x20000, 6, 0x1000, 2);
my %aliases = map { pack 'H*', $_ } split ' ', $ENV{ALIASES};
my ($type, $work) = ('overlay', $ENV{WORK});
# Without `volatile`, each first write to an input would flush that file, and each unmount the whole disk.
my $options = 'userxattr,volatile,upperdir=../upper,workdir=../state,lowerdir=' . join ':', map { "/corpgrid/layers/$_" } reverse 0 .. $layers - 1;

sub remove {
  my $path = shift;
  return if unlink $path;
  opendir my $folder, $path and !-l $path or die "cannot remove a file of the last command: $!\n";
  my @names = grep { $_ ne '.' && $_ ne '..' } readdir $folder;
  closedir $folder;
  remove("$path/$_") for @names;
  rmdir $path or die "cannot remove a folder of the last command: $!\n";
}

sysread STDIN, my $request, 1 or exit;
open my $mounts, '<', "/proc/$pid/ns/mnt" or die "opening the mount namespace: $!\n";
(stat $mounts)[1] != (stat '/proc/self/ns/mnt')[1] or die "the sandbox has ended\n";
my $owner = ioctl $mounts, $NS_GET_USERNS, 0 or die "opening the user namespace: $!\n";
syscall($SETNS, 0 + $owner, $CLONE_NEWUSER) == 0 && syscall($SETNS, fileno $mounts, $CLONE_NEWNS) == 0 or die "setns: $!\n";
umask 022;

while (1) {
  mkdir "$work/$_" or die "cannot create the folders of the overlay: $!\n" for qw(upper state);
  chown +(stat $work)[4, 5], "$work/upper";
  chdir "$work/state" or die "chdir: $!\n";
  syscall($MOUNT, $type, $work, $type, $NOSUID_NODEV, $options) == 0 or die "mounting an overlay: $!\n";
  # The kernel creates these without permissions, and the agent must measure and remove them.
  chmod 0700, qw(work work/incompat work/incompat/volatile);
  while (my ($target, $source) = each %aliases) {
    while ($source =~ m{(?<=.)/|\z}g) { mkdir $` and chown +(stat $work)[4, 5], $` }
    syscall($MOUNT, $source, $target, 0, $MS_BIND, 0) == 0 or die "mounting $target: $!\n";
  }
  syswrite STDOUT, 'm';
  sysread STDIN, $request, 1 or exit;
  syscall($UMOUNT, $work, $MNT_DETACH) == 0 or die "unmounting the overlay: $!\n";
  remove("$work/$_") for qw(upper state);
}
