import { accessBlock, type AccessNeeds } from '#contract/agent/access-order.ts';
import { takesShards } from '#contract/agent/agent-link.ts';
import { isOutdated } from '#contract/agent/link/greeting.ts';
import { type BuiltEnvironment, canMount } from '#contract/environments/built-environment.ts';
import type { JobSystems } from '#contract/jobs/job-systems.ts';
import { kernelLanguagesOf } from '#contract/jobs/kernels/kernel-needs.ts';
import type { KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';
import { machineClasses } from '#contract/jobs/machine-class.ts';
import type { JobKind } from '#contract/jobs/requirements.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import { ownSandboxBar } from '#contract/pools/own-sandbox.ts';
import { deviceMayHave, type WorkScope } from '#contract/pools/pool-rules.ts';
import { insideText } from '#contract/pools/pool-words.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { PRIOR_A, PRIOR_B } from '#store/rules/reputation-rules.ts';
import type { ReputationRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import { isTemporary } from '#store/principal.ts';

import type { DeviceKnowledge, Voters } from './quorum.state.ts';
import type { Machines } from './reputation-updates.ts';
import { type RosterDevice, Roster, shared } from './roster.ts';

/** The devices' cached reputation for one module is refreshed when it is older than this. */
const REPUTATION_CACHE_MS = 1_000;

type EnvironmentNeeds = Pick<BuiltEnvironment, 'platform' | 'layout' | 'minSystem'>;

/** What a device needs to vote on a job. Devices that lack it are never waited for. */
interface VoterNeeds {
  readonly kernelLanguages?: readonly KernelLanguage[] | undefined;
  readonly systems?: JobSystems;
  readonly environments?: readonly EnvironmentNeeds[];
  readonly access?: AccessNeeds | undefined;
  readonly scope?: WorkScope | JobScope;
}

/**
 * This coordinator's cache of device reputation, with one page per module that all its jobs share. It changes only through commit results
 * and reads from the store, so it never shows an uncommitted change.
 */
export interface TrustRegistry {
  /** The reputation page of a module of this kind, refreshed if it is stale. */
  page(app: string, kind: JobKind, needs?: VoterNeeds): Promise<AppTrust>;
  /** Reads the devices again if the cache is stale. */
  refresh(): Promise<void>;
}

/** The devices and their reputation for one module. */
export interface AppTrust extends DeviceKnowledge, Machines {
  readonly app: string;
  /** Applies reputation rows from a commit result or from the store. */
  keep(reputations: readonly ReputationRow[]): void;
  /** Reads the reputation again: other coordinators may have updated it, and an operator may have lifted a quarantine. */
  reload(): Promise<void>;
  /** As `reload`, if the cache is stale. */
  refresh(): Promise<void>;
  /** Null when the device is unknown. */
  memberOf(device: string): { readonly principal: string; readonly trusted: boolean } | null;
  /** A device has voted. The list of devices may not have it yet, or may predate an upgrade of its agent. */
  recordVoter(device: string, principal: string, trusted: boolean, platform?: string): void;
  /** Undefined unless the job runs a program and the device's platform is known. */
  platformOf(device: string): string | undefined;
  /** As `hasDeviceBesides`, of devices that are connected. */
  hasPresentDeviceBesides(voters: Voters): boolean;
  /** Makes these voters known to `memberOf`, even if they have retired. */
  recall(votes: readonly { readonly device: string }[]): Promise<void>;
  quarantineOf(device: string): string | null;
  /** An operator has revoked the device, so its votes no longer count. */
  isRevoked(device: string): boolean;
  /** Words for the devices that may vote, as in "in the pool a". Null if pools exclude no device. */
  votersText(): string | null;
}

/** Whether the machine's processor or GPUs belong to this class. The empty class matches every machine. */
function isOfClass({ capabilities }: RosterDevice, machineClass: string): boolean {
  if (machineClass === '') return true;
  return capabilities !== null && Object.values(machineClasses(capabilities)).includes(machineClass);
}

function isConnected({ state }: RosterDevice): boolean {
  return state === 'present' || state === 'draining';
}

/** A draining or outdated device gets no shards to decide. */
function takesWork({ state, capabilities }: RosterDevice): boolean {
  return state === 'present' && !isOutdated(capabilities);
}

interface PageSources {
  readonly roster: Roster;
  readonly store: Pick<Store, 'reputations'>;
  readonly clock: Clock;
}

class Page implements AppTrust {
  readonly app: string;
  readonly kind: JobKind;
  readonly refresh: () => Promise<void>;
  readonly #roster: Roster;
  readonly #store: PageSources['store'];
  #reputations = new Map<string, ReputationRow>();
  /** For each pending read, the commit results that have arrived since it started. */
  readonly #pendingReads = new Set<Map<string, ReputationRow>>();
  /** The principals that may vote, by machine class (empty: any). Computed again after a change. */
  readonly #principalsByClass = new Map<string, ReadonlySet<string>>();
  #cachedRosterVersion = -1;
  readonly #needs: VoterNeeds;

  constructor({ roster, store, clock }: PageSources, app: string, kind: JobKind, needs: VoterNeeds) {
    this.#roster = roster;
    this.#store = store;
    this.#needs = needs;
    this.app = app;
    this.kind = kind;
    this.refresh = shared(clock, REPUTATION_CACHE_MS, () => this.reload());
  }

  /** The mean of a beta distribution, in which `a` and `b` weigh the evidence for and against the device. */
  credibility(device: string): number | null {
    if (this.isRevoked(device)) return null;
    const reputation = this.#reputations.get(device);
    if (reputation === undefined) return PRIOR_A / (PRIOR_A + PRIOR_B);
    return reputation.quarantine === null ? reputation.a / (reputation.a + reputation.b) : null;
  }

  hasPrincipalBesides(principals: ReadonlySet<string>, machineClass = ''): boolean {
    const voting = this.#votingPrincipals(machineClass);
    if (voting.size > principals.size) return true;
    for (const principal of voting) if (!principals.has(principal)) return true;
    return false;
  }

  hasDeviceBesides(voters: Voters, counts = (_member: RosterDevice): boolean => true): boolean {
    const devices = new Set(voters.map(({ device }) => device));
    const temporaryPrincipals = voters.map(({ principal }) => principal).filter(isTemporary);
    for (const member of this.#roster.members.values())
      if (counts(member) && this.#takesShards(member) && !devices.has(member.id) && !temporaryPrincipals.includes(member.principal))
        return true;
    return false;
  }

  hasPresentDeviceBesides(voters: Voters): boolean {
    return this.hasDeviceBesides(voters, isConnected);
  }

  platformOf(device: string): string | undefined {
    return this.kind === 'process' ? this.#roster.platformOf(device) : undefined;
  }

  hasTrustedBesides(devices: ReadonlySet<string>, machineClass = ''): boolean {
    return this.#hasTrusted(devices, machineClass, () => true);
  }

  hasPresentTrustedBesides(devices: ReadonlySet<string>, machineClass = ''): boolean {
    return this.#hasTrusted(devices, machineClass, takesWork);
  }

  platform(device: string): string {
    const capabilities = this.#roster.members.get(device)?.capabilities;
    if (!capabilities) return 'an unknown platform';
    const { os, arch, cpu = [], gpus } = capabilities;
    return [`${os}-${arch}`, cpu, gpus.map(({ backend, name, driver = '' }) => `${backend} ${name} ${driver}`.trim())].flat(2).join(', ');
  }

  ofPlatform(platform: string): readonly string[] {
    return [...this.#roster.members.values()].filter((m) => !m.trusted && this.platform(m.id) === platform).map((m) => m.id);
  }

  wasConfirmed(device: string): boolean {
    return (this.#reputations.get(device)?.a ?? PRIOR_A) > PRIOR_A;
  }

  counts(device: string): boolean {
    return this.quarantineOf(device) === null;
  }

  keep(reputations: readonly ReputationRow[]): void {
    for (const row of reputations) {
      if (row.quarantine !== null && this.quarantineOf(row.device) === null) this.#roster.changed();
      this.#reputations.set(row.device, row);
      for (const committedMeanwhile of this.#pendingReads) committedMeanwhile.set(row.device, row);
    }
  }

  async reload(): Promise<void> {
    const committedMeanwhile = new Map<string, ReputationRow>();
    this.#pendingReads.add(committedMeanwhile);
    try {
      const rows = await this.#store.reputations({ app: this.app });
      // The read may be older than a commit result that arrived meanwhile, whose quarantine must not be lost.
      this.#reputations = new Map([...rows.map((row) => [row.device, row] as const), ...committedMeanwhile]);
      this.#roster.changed();
    } finally {
      this.#pendingReads.delete(committedMeanwhile);
    }
  }

  memberOf(device: string): RosterDevice | null {
    return this.#roster.find(device) ?? null;
  }

  recall(votes: readonly { readonly device: string }[]): Promise<void> {
    return this.#roster.recall(votes.map(({ device }) => device));
  }

  recordVoter(device: string, principal: string, trusted: boolean, platform?: string): void {
    this.#roster.recordVoter({ id: device, principal, trusted }, platform);
  }

  isRevoked(device: string): boolean {
    return this.#roster.members.get(device)?.state === 'revoked';
  }

  votersText(): string | null {
    const { scope } = this.#needs;
    const isOutside = (member: RosterDevice): boolean => scope !== undefined && !deviceMayHave(this.#roster.rules, member, scope);
    return scope !== undefined && [...this.#roster.members.values()].some(isOutside) ? insideText(this.#roster.rules, scope) : null;
  }

  quarantineOf(device: string): string | null {
    return this.#reputations.get(device)?.quarantine ?? null;
  }

  #hasTrusted(besides: ReadonlySet<string>, machineClass: string, counts: (member: RosterDevice) => boolean): boolean {
    for (const member of this.#roster.members.values())
      if (member.trusted && counts(member) && this.#mayVote(member) && !besides.has(member.id) && isOfClass(member, machineClass))
        return true;
    return false;
  }

  #mayVote(member: RosterDevice): boolean {
    return this.#takesShards(member) && this.quarantineOf(member.id) === null;
  }

  #takesShards(member: RosterDevice): boolean {
    const { state, trusted, pools = [] } = member;
    // What an outdated agent can do is unknown until its update.
    const capabilities = isOutdated(member.capabilities) ? null : member.capabilities;
    const { kernelLanguages, systems, environments = [], access, scope } = this.#needs;
    if (scope !== undefined && !deviceMayHave(this.#roster.rules, member, scope)) return false;
    if (scope !== undefined && ownSandboxBar(member.capabilities?.ownSandbox, { pools, rules: this.#roster.rules }, scope) !== null)
      return false;
    if (capabilities !== null && access !== undefined && accessBlock(access, capabilities.access, trusted) !== null) return false;
    if (capabilities !== null && systems?.some((os) => os === capabilities.os) === false) return false;
    if (capabilities !== null && environments.length > 0 && !environments.some((each) => canMount(capabilities, each))) return false;
    const offered = capabilities && kernelLanguagesOf(capabilities.features);
    if (offered !== null && kernelLanguages?.some((language) => offered.includes(language)) === false) return false;
    return state !== 'revoked' && takesShards(capabilities, this.kind);
  }

  /** While a trusted device is connected, disconnected machines are not counted, so that no shard waits for them. */
  #votingPrincipals(machineClass: string): ReadonlySet<string> {
    if (this.#cachedRosterVersion !== this.#roster.version) this.#principalsByClass.clear();
    this.#cachedRosterVersion = this.#roster.version;
    const known = this.#principalsByClass.get(machineClass);
    if (known !== undefined) return known;
    const hasTrusted = this.hasPresentTrustedBesides(new Set());
    const voting = new Set<string>();
    for (const member of this.#roster.members.values()) {
      if (this.#mayVote(member) && (isConnected(member) || !hasTrusted) && isOfClass(member, machineClass)) voting.add(member.principal);
    }
    this.#principalsByClass.set(machineClass, voting);
    return voting;
  }
}

export function createTrustRegistry(store: Pick<Store, 'listDevices' | 'poolRules' | 'reputations'>, clock: Clock): TrustRegistry {
  const roster = new Roster(store, clock);
  const { refresh } = roster;
  const pages = new Map<string, Promise<AppTrust>>();

  async function open(app: string, kind: JobKind, needs: VoterNeeds): Promise<AppTrust> {
    await refresh();
    const page = new Page({ roster, store, clock }, app, kind, needs);
    await page.reload();
    return page;
  }

  return {
    refresh,
    async page(app, kind, needs = {}) {
      const { kernelLanguages, systems, environments = [], access, scope } = needs;
      // The same module can be run by jobs that different devices can take.
      const key = JSON.stringify([app, kernelLanguages, systems, environments, access, scope]);
      const known = await pages.get(key);
      if (known !== undefined) {
        // Machines may have joined since the last job of this module.
        await Promise.all([refresh(), known.refresh()]);
        return known;
      }
      const page = pages.get(key) ?? open(app, kind, needs);
      pages.set(key, page);
      // A failed read must not stay in the cache.
      page.catch(() => pages.delete(key));
      return page;
    },
  };
}
