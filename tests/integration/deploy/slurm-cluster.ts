import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { background, type Background, CLI, writeScript } from './steps.ts';

const USR = `${process.env['CORPGRID_SLURM'] ?? ''}/usr`;

/**
 * Starts a Slurm of one node, and writes its commands and `corpgrid` to FOLDER/bin. Slurm listens on every address, so it has a network
 * namespace of its own. Agents use the test's network, where the grid and the package sources are. SIGKILL ends all its processes.
 */
export function startSlurm(folder: string): Background {
  const [bin, conf] = [path.join(folder, 'bin'), path.join(folder, 'slurm.conf')];
  mkdirSync(bin);
  writeFileSync(path.join(folder, 'munge.key'), randomBytes(128), { mode: 0o600 });
  writeFileSync(
    conf,
    `ClusterName=test
SlurmctldHost=localhost(127.0.0.1)
SlurmUser=root
AuthInfo=socket=${folder}/munge.socket
StateSaveLocation=${folder}/state
SlurmdSpoolDir=${folder}/spool
SlurmctldPidFile=${folder}/slurmctld.pid
SlurmdPidFile=${folder}/slurmd.pid
MailProg=/bin/true
# It signals children before their parents, which is the worst order for the agent.
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
NodeName=localhost NodeAddr=127.0.0.1 CPUs=4 RealMemory=32768
PartitionName=all Nodes=localhost Default=YES State=UP
`,
  );
  const script = `touch network; mount --bind /proc/${process.pid}/ns/net network; mount -t proc proc /proc
    hostname localhost; ip link set lo up; ip address add 127.0.0.2/8 dev lo; mkdir state spool
    ${USR}/sbin/munged --force --key-file "$PWD/munge.key" --socket "$PWD/munge.socket" --pid-file "$PWD/munge.pid" --log-file "$PWD/munge.log" --seed-file "$PWD/munge.seed"
    ${USR}/sbin/slurmctld-wlm -D & ${USR}/sbin/slurmd-wlm -D -d ${USR}/sbin/slurmstepd-wlm & wait`;
  const slurm = background(['unshare', '--net', '--uts', '--mount', '--pid', '--kill-child', 'sh', '-ec', script], {
    cwd: folder,
    env: { SLURM_CONF: conf },
  });
  for (const name of ['sbatch', 'scancel', 'scontrol', 'sinfo', 'squeue'])
    writeScript(
      bin,
      name,
      `export SLURM_CONF=${conf}; enter='nsenter -n -t 1'; [ -n "$SLURM_JOB_ID" ] || enter='nsenter --pid=/proc/${slurm.pid}/ns/pid_for_children -n -t ${slurm.pid}'; exec $enter ${USR}/bin/${name} "$@"`,
    );
  writeScript(bin, 'corpgrid', `exec \${SLURM_JOB_ID:+nsenter --net=${folder}/network} ${CLI} "$@"`);
  return slurm;
}
