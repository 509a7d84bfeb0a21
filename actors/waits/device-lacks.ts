import type { CommandObstacle } from '#contract/agent/command-obstacle.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { gpuTraitsOf, INTEGRATED_ON_REQUEST } from '#contract/agent/gpu-choice.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { JobKind } from '#contract/jobs/requirements.ts';
import { textAfterCount } from '#contract/jobs/text-after-count.ts';
import { type DeviceLack, type DeviceReason, REASON_TEXT } from '#contract/jobs/why-pending.ts';
import { FULL_SANDBOX_HINT, OWN_SANDBOX_BARS, type OwnSandboxBar } from '#contract/pools/own-sandbox.ts';
import { MIB } from '#contract/primitives.ts';

/** Says what each device lacks for a job that none of them can take, and how to supply it. Each text follows the devices' names. */

const MAX_NAMED_DEVICES = 3;
const MAX_GPU_MODELS = 8;
const install = (debian: string, fedora: string): string =>
  `run \`sudo apt-get install ${debian}\` there (Fedora: \`sudo dnf install ${fedora}\`), and restart the agent`;
const ASK_DOCTOR = '`corpgrid doctor` there prints the cause and the fix';
const LARGER = 'ask for less, or add a larger machine';

const OBSTACLES: Readonly<Record<CommandObstacle, string>> = {
  bubblewrap: `have no bubblewrap, the sandbox of commands, and could not download it: ${install('bubblewrap', 'bubblewrap')}`,
  perl: `have no Perl, which the sandbox of commands needs, and could not download it: ${install('perl-base', 'perl-interpreter')}`,
  forbidden: 'have a system that forbids the sandbox of commands: `corpgrid doctor` there prints the one command that allows it',
  selfTest: `have a sandbox that fails its self-test: ${ASK_DOCTOR}`,
};

/** The advice for the reasons whose `REASON_TEXT` includes none. */
const FIXES: Readonly<Partial<Record<DeviceReason, string>>> = {
  exec: 'a session needs the full Linux sandbox, and `--exec allow` in `corpgrid agent set` and `corpgrid pools set POOL`',
  os: 'add a machine with the job’s system',
  arch: 'add a machine with the job’s processor',
  sandbox: '`corpgrid doctor` there says what limits it',
  driver: 'upgrade the driver',
  backend: '`corpgrid doctor` there lists the GPUs that the agent can use',
  coresTotal: LARGER,
  memoryTotal: LARGER,
  vramTotal: LARGER,
};

const OWN_SANDBOX_FIXES: Readonly<Record<OwnSandboxBar, string>> = {
  needs: 'add a machine with the full sandbox',
  admins: 'submit it as a new job with such a key',
  tenant: 'an admin makes one with `corpgrid pools create POOL --tenants TENANT` and `corpgrid devices set DEVICE --pools POOL`',
};

function withoutKind({ slots, withoutCommands }: Capabilities, kind: JobKind): string {
  if (slots === 0) return 'accept no jobs: start the agent without `--slots 0`';
  if (kind === 'process' && withoutCommands !== undefined) return OBSTACLES[withoutCommands];
  return `do not run ${kind === 'process' ? 'commands' : `${kind} jobs`}: allow \`${kind}\` in the agent’s \`--jobs\`; otherwise ${ASK_DOCTOR}`;
}

export interface UnsuitableDevice {
  readonly name: string;
  readonly capabilities: Capabilities;
  readonly reason: DeviceReason;
  readonly ownBar?: OwnSandboxBar | null;
}

/** A machine chooses its own name and those of its GPUs, and clients show text between backticks as a command. */
const plainName = (name: string): string => name.replaceAll(/[`\p{C}]/gu, '\ufffd');

/** A further sentence with the GPUs of these devices, the largest cards first. Empty if they have none. */
function existingGpus(devices: readonly UnsuitableDevice[], kind: JobKind): string {
  const gpus = devices.flatMap(({ capabilities }) => capabilities.gpus.map((gpu) => ({ name: gpu.name, ...gpuTraitsOf(gpu) })));
  if (gpus.length === 0) return '';
  gpus.sort((a, b) => Number(a.isIntegrated) - Number(b.isIntegrated) || b.nominalMiB - a.nominalMiB);
  const models = Map.groupBy(gpus, ({ name, nominalMiB, isIntegrated, offered }) => {
    const size = nominalMiB === 0 ? 'size unknown' : sizeText(nominalMiB * MIB);
    return `${plainName(name)} (${isIntegrated ? 'integrated' : size}${offered === 'never' ? ', not offered' : ''})`;
  });
  const listed = [...models].slice(0, MAX_GPU_MODELS).map(([model, { length }]) => `${length} × ${model}`);
  if (models.size > MAX_GPU_MODELS) listed.push('and more in `corpgrid devices`');
  const mayAsk = kind === 'process' && gpus.some(({ isIntegrated, offered }) => isIntegrated && offered !== 'never');
  return `. GPUs there: ${listed.join(', ')}${mayAsk ? `; ${INTEGRATED_ON_REQUEST}` : ''}`;
}

/** Groups the devices by what they lack, the largest group first. */
export function lacksOf(devices: readonly UnsuitableDevice[], kind: JobKind): DeviceLack[] {
  const groups = Map.groupBy(devices, ({ reason, capabilities, ownBar }) => {
    if (ownBar) return `have sandbox grade "own", which ${OWN_SANDBOX_BARS[ownBar]}: ${OWN_SANDBOX_FIXES[ownBar]}. ${FULL_SANDBOX_HINT}`;
    if (reason === 'kind') return withoutKind(capabilities, kind);
    return FIXES[reason] === undefined ? REASON_TEXT[reason] : `${REASON_TEXT[reason]}: ${FIXES[reason]}`;
  });
  const lacks = [...groups].map(([text, group]): DeviceLack => {
    const names = group.slice(0, MAX_NAMED_DEVICES).map(({ name }) => plainName(name));
    const subject = new Intl.ListFormat('en-GB').format(
      group.length > MAX_NAMED_DEVICES ? [...names, `${group.length - MAX_NAMED_DEVICES} more`] : names,
    );
    const count = group.length;
    const reason = group[0]?.reason ?? 'kind';
    const gpus = reason === 'backend' || reason === 'vramTotal' ? existingGpus(group, kind) : '';
    return { reason, devices: count, text: `${subject} ${textAfterCount({ devices: count, text })}${gpus}` };
  });
  return lacks.sort((a, b) => b.devices - a.devices);
}
