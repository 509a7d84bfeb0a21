import type { Demand } from '#actors/placement/demand.ts';
import type { FleetNode } from '#actors/placement/fleet-node.ts';
import { eligibilityBlock } from '#actors/placement/hard-filters.ts';
import { idleNodeOf } from '#actors/placement/idle-node.ts';
import { isOutdated } from '#contract/agent/link/greeting.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { SANDBOX_GRADES } from '#contract/jobs/requirements.ts';
import { BUSY_REASONS, type DeviceReason, type JobWait } from '#contract/jobs/why-pending.ts';
import { ownSandboxBar } from '#contract/pools/own-sandbox.ts';
import { deviceMayHave } from '#contract/pools/pool-rules.ts';
import { insideText } from '#contract/pools/pool-words.ts';
import { MIB } from '#contract/primitives.ts';
import type { DeviceRow } from '#store/rows.ts';

import { lacksOf, type UnsuitableDevice } from './device-lacks.ts';
import { remediesText } from './explain-pending.ts';
import { poolLack } from './explain-pools.ts';
import { type ExplainedWait, lacksDevice } from './read-why.ts';

/** Caches the results of `idleNodeOf`, because `WaitMonitor` passes the same rows for many jobs and polls. */
const idleNodes = new WeakMap<DeviceRow, FleetNode>();

function systemNeedOf(built: Demand['environments'][number] | undefined): string {
  if (built?.minSystem === undefined) return '';
  return ` whose packages need ${built.platform.startsWith('darwin') ? 'macOS' : 'glibc'} ${built.minSystem} or newer`;
}

function gpuRequirement({ gpus, backend, minDriver, gpuChoice: { searchText, minMemoryMiB, integrated } }: Demand): string {
  const type = integrated === 'required' ? 'integrated' : searchText;
  return [
    `has ${gpus === 1 ? 'a' : gpus} ${backend === null ? '' : `${backend} `}GPU${gpus === 1 ? '' : 's'}`,
    type === '' ? '' : ` of the type ${type}`,
    minMemoryMiB === 0 ? '' : ` with at least ${sizeText(minMemoryMiB * MIB)}`,
    minDriver === 0 ? '' : ' (the job’s environment is built for CUDA)',
  ].join('');
}

/** Each text completes the sentence "no device …". The entries are in the order in which placement checks them. */
const REQUIREMENTS: Readonly<Partial<Record<DeviceReason, (demand: Demand) => string>>> = {
  kind: ({ kind }) => `can run ${kind === 'process' ? 'commands' : `${kind} jobs`}`,
  builder: () => 'is a builder of environments: an admin adds one with `corpgrid builders add DEVICE`',
  exec: () => 'allows `corpgrid exec`, which a session needs',
  os: ({ constraints }) =>
    constraints.os?.length === 0
      ? 'can run it: a native module or a merge step needs linux in constraints.os'
      : `runs ${constraints.os?.join(' or ')}`,
  arch: ({ constraints }) => `has an ${constraints.arch?.join(' or ')} processor`,
  environment: ({ environments: [environment] }) =>
    `can mount ${environment?.layout === 'root' ? 'an image' : `an environment${systemNeedOf(environment)}`} (run \`corpgrid doctor\` on the machines)`,
  access: () => 'can give jobs a network, shared folders or secrets, which needs Linux',
  hosts: ({ access }) => `allows ${access?.hosts.slice(0, 3).join(' and ')} (corpgrid agent --allow-host)`,
  mount: ({ access }) => `shares ${access?.mounts.slice(0, 3).join(' and ')} with the tenant ${access?.tenant} (corpgrid agent --share)`,
  secrets: () => 'is trusted, which secrets need (corpgrid devices set DEVICE --trusted on)',
  untrusted: () => 'is trusted, as the job demands (corpgrid devices set DEVICE --trusted on)',
  site: ({ constraints }) => `is at the site ${constraints.sites?.slice(0, 3).join(' or ')}`,
  excluded: () => 'is left after constraints.excludeDevices',
  sandbox: ({ sandboxRank }) => (sandboxRank > 0 ? `has a ${SANDBOX_GRADES[sandboxRank]} sandbox` : 'has a sandbox that may run this job'),
  coresTotal: ({ cores }) => `has ${cores} cores`,
  memoryTotal: ({ memoryMiB }) => `has ${sizeText(memoryMiB * MIB)} of memory`,
  driver: ({ minDriver }) => `has an NVIDIA driver of version ${minDriver} or newer`,
  backend: gpuRequirement,
  vramTotal: ({ gpus, vramMiB }) => `has ${gpus === 1 ? 'a GPU' : `${gpus} GPUs`} with ${sizeText((vramMiB ?? 0) * MIB)} of memory`,
};

const VERIFICATION_OBSTACLES: Readonly<Partial<Record<DeviceReason, string>>> = {
  barred: 'the quorum needs a vote from another device, and no other suitable device is enrolled',
  core: 'a trusted device must decide, and no suitable one is enrolled',
  quarantine: 'every suitable device is in quarantine for wrong results',
};

const FILTER_ORDER = [...Object.keys(REQUIREMENTS), ...Object.keys(VERIFICATION_OBSTACLES)] as DeviceReason[];

/**
 * Why no enrolled device can ever take the shard; null if one can. Devices that are not connected count with the capabilities that they last
 * reported. Of several unmet requirements, it names the one of the devices that came closest.
 */
function unplaceable({ demand, devices, barred, rules }: WaitFacts): JobWait | null {
  const reasons = new Set<DeviceReason>();
  const unsuitable: UnsuitableDevice[] = [];
  for (const device of devices) {
    const { id, state, capabilities } = device;
    const node = idleNodes.get(device) ?? idleNodeOf(device, rules);
    if (state === 'revoked' || capabilities === null || node === undefined) continue;
    // What an outdated agent can do is known only after its update.
    if (isOutdated(capabilities) && deviceMayHave(rules, device, demand.scope)) return null;
    idleNodes.set(device, node);
    node.membership = { pools: device.pools ?? [], rules };
    const unmet = eligibilityBlock(node, demand, undefined, 0);
    const reason = unmet ?? barred.get(id);
    if (reason === undefined) return null;
    reasons.add(reason);
    const ownBar = reason === 'sandbox' ? ownSandboxBar(node.ownSandbox, node.membership, demand.scope) : null;
    if (reason in REQUIREMENTS) unsuitable.push({ name: device.name, capabilities, reason, ownBar });
  }
  const { scope } = demand;
  const hasDevicesOutsidePools = reasons.delete('pool');
  const reason = FILTER_ORDER.findLast((one) => reasons.has(one));
  if (reason === undefined) {
    const lack = hasDevicesOutsidePools && reasons.size === 0 ? poolLack({ rules, scope, devices }, reasons) : null;
    return lack === null ? null : { status: 'unplaceable', reason: 'pool', text: lack };
  }
  const requirement = REQUIREMENTS[reason]?.(demand);
  const where = hasDevicesOutsidePools ? `${insideText(rules, scope)} ` : '';
  const which = `${where}${reasons.size > 1 ? 'that meets its other requirements ' : ''}`;
  const obstacle = hasDevicesOutsidePools
    ? `${VERIFICATION_OBSTACLES[reason]} (only devices ${where}count)`
    : VERIFICATION_OBSTACLES[reason];
  const text = requirement === undefined ? obstacle : `no device ${which}${requirement}`;
  const lacks = lacksOf(unsuitable, demand.kind);
  return text === undefined ? null : { status: 'unplaceable', reason, text, ...(lacks.length > 0 && { lacks }) };
}

export interface WaitFacts extends ExplainedWait {
  readonly demand: Demand;
  readonly devices: readonly DeviceRow[];
}

/** Condenses the explanation of `--why` into one line for lists. */
export function describeWait(facts: WaitFacts): JobWait {
  const { why, blocks } = facts;
  if (!lacksDevice(why)) return { status: 'waiting', reason: why.hold, text: why.text };
  const busy = why.reasons.find(({ reason }) => BUSY_REASONS.has(reason));
  const remedies = remediesText(blocks);
  if (busy !== undefined) return { status: 'waiting', reason: busy.reason, text: `the suitable devices ${busy.text}${remedies}` };
  const permanentObstacle = unplaceable(facts);
  if (permanentObstacle !== null) return { ...permanentObstacle, text: permanentObstacle.text + remedies };
  const temporary = why.reasons.find(({ reason }) => reason !== 'revoked' && reason !== 'pool' && !(reason in REQUIREMENTS));
  return { status: 'waiting', reason: temporary?.reason ?? 'none', text: why.text };
}
