# Exits with 0 if a process without privileges can receive a call of its child, read its memory, trace it, and let the call continue.
#
# Arguments: the architecture, a filter that notifies of chdir, and that call's number.

my (undef, $filter, $number) = @ARGV;
my $works;
call('prctl', $PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
call('capset', pack('L2', $CAPABILITY_VERSION_3, 0), "\0" x 24);
$HANDLERS{probe} = sub {
  my ($pid, undef, $address) = @_;
  my ($call) = hold_call();
  $works = read_text($pid, $address) eq '/' && trace($pid) && answer(@$call, undef) or exit 1;
};
set_up_listening('', 0, $number, 'probe', 0, 'chdir');
pipe my $ended, my $running or die "pipe: $!\n";
if ((fork // die "fork: $!\n") == 0) {
  confine(pack 'H*', $filter);
  chdir '/';
  exit;
}
close $running;
1 until serve_until(undef, [$ended]);
wait;
exit !$works;
