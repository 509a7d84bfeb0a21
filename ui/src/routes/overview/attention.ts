import type { MapCell } from '#contract/api/cluster-map.ts';
import type { DeploymentSummary } from '#contract/api/deployments.ts';
import { DEVICE_STATUSES, type DeviceStatus, type FleetTotals } from '#contract/api/device-status.ts';
import { jobStatus, jobStatusNote, waitedSeconds } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { MaintenanceLine } from '#contract/api/words/maintenance-words.ts';
import { roughDuration } from '#contract/data/duration-text.ts';
import type { TenantStorage } from '#contract/data/storage.ts';
import type { ModelReport } from '#contract/inference/models.ts';

import { deploymentHref, jobHref, modelHref } from '../../app/links.ts';
import { bytes, count, counted } from '../../parts/format.ts';

/** Something that a person may have to act on. */
export interface AttentionItem {
  readonly key: string;
  readonly tone: 'bad' | 'warn';
  readonly title: string;
  readonly detail: string | null;
  readonly href: string | null;
}

export interface GridState {
  readonly totals: FleetTotals;
  readonly cells: readonly MapCell[];
  readonly jobs: readonly JobSummary[];
  readonly models: readonly Pick<ModelReport, 'name' | 'replicas'>[];
  readonly deployments: readonly Pick<DeploymentSummary, 'name' | 'tenant' | 'setAside'>[];
  /** What the coordinator lacks to work, from `GET /readyz`. */
  readonly missing: readonly { readonly part: string; readonly message: string }[];
  /** The state of the backup, disk and certificate. Only admins get it. */
  readonly maintenance?: readonly MaintenanceLine[];
  readonly storage?: readonly Pick<TenantStorage, 'tenant' | 'usedBytes' | 'quotaBytes'>[];
  readonly now: number;
}

/** A job that has ended is listed for this long. */
const RECENT_MS = 86_400_000;
/** A job that has waited this long is listed. Placement normally frees capacity for a job within a minute. */
const LONG_WAIT_SECONDS = 120;

const DEVICE_PROBLEMS: Partial<Record<DeviceStatus, string>> = {
  'too hot': 'Work resumes below 85 °C. Check the cooling.',
  'disk full': 'Free space in the state folder of the agent.',
  'cannot write': 'Check the disk and the permissions of the state folder of the agent.',
  'does not wake': 'Check its power and cable, and enable wake-on-LAN in its firmware and network adapter.',
  outdated: 'Its agent has another version than the coordinator, and gets no work. The page of the device says how to update it.',
  drained: 'A drained device can be switched off. It gets no work until you choose “Resume work”.',
};

function deviceItems({ totals, cells }: GridState): AttentionItem[] {
  const items: AttentionItem[] = [];
  if (totals.devices > 0 && totals.connected === 0)
    items.push({
      key: 'none',
      tone: 'bad',
      title: 'No device is connected',
      detail: 'Start the agent on your devices.',
      href: '/devices',
    });
  for (const [index, status] of DEVICE_STATUSES.entries()) {
    const devices = totals.statuses[index] ?? 0;
    const detail = DEVICE_PROBLEMS[status];
    const href = `/devices?view=map&${new URLSearchParams({ status }).toString()}`;
    if (devices > 0 && detail !== undefined)
      items.push({ key: status, tone: 'warn', title: `${counted(devices, 'device')}: ${status}`, detail, href });
  }
  const quarantined = cells.filter((cell) => cell.quarantined && cell.status !== 'revoked').length;
  if (quarantined > 0) {
    const detail = 'Results of these devices were wrong, so they get no work of the affected modules.';
    items.push({
      key: 'quarantined',
      tone: 'bad',
      title: `${counted(quarantined, 'device')}: quarantined`,
      detail,
      href: '/devices?view=map&colour=reputation&marked',
    });
  }
  return items;
}

/** Jobs that wait for the same reason form one group, and `job` is the first of them. Any other job is a group of its own. */
export function groupByWait(jobs: readonly JobSummary[]): { job: JobSummary; all: JobSummary[] }[] {
  const keyOf = (job: JobSummary): string =>
    job.waiting && ['waiting', 'unplaceable'].includes(jobStatus(job)) ? `${jobStatus(job)} ${job.waiting.text}` : job.id;
  return [...Map.groupBy(jobs, keyOf).values()].flatMap((all) => (all[0] ? { job: all[0], all } : []));
}

function jobItems({ jobs, now }: GridState): AttentionItem[] {
  const retried = new Set(jobs.map((job) => job.inherited?.job));
  const groupSizes = new Map(groupByWait(jobs).map(({ job, all }) => [job, all.length]));
  return jobs.flatMap((job): AttentionItem[] => {
    if ((job.finishedAt !== null && now - job.finishedAt > RECENT_MS) || retried.has(job.id) || job.isRestricted) return [];
    const item = { key: job.id, href: jobHref(job.id), detail: job.failure?.message || jobStatusNote(job) };
    const status = jobStatus(job);
    const subject = `Job ${job.name}${job.schedule ? ` of the schedule ${job.schedule.name}` : ''}`;
    if (status === 'failed') return [{ ...item, tone: 'bad', title: `${subject} failed` }];
    if (status === 'unplaceable') {
      const size = groupSizes.get(job) ?? 0;
      if (size > 1)
        return [
          {
            ...item,
            tone: 'warn',
            title: `${count(size)} jobs are unplaceable`,
            href: `/jobs?find=unplaceable${job.isBuild ? '&state=builds' : ''}`,
          },
        ];
      return size === 0 ? [] : [{ ...item, tone: 'warn', title: `${subject} is unplaceable` }];
    }
    return job.warning === undefined ? [] : [{ ...item, tone: 'warn', title: `${subject} has a warning`, detail: job.warning }];
  });
}

/** One item for each person, about the job that has waited longest. */
function waitItems({ jobs, now }: GridState): AttentionItem[] {
  const late = jobs
    .filter((job) => waitedSeconds(job, now) >= LONG_WAIT_SECONDS)
    .sort((a, b) => waitedSeconds(b, now) - waitedSeconds(a, now));
  return [...Map.groupBy(late, (job) => `wait ${job.tenant} ${job.submittedBy}`)].flatMap(([key, [job, ...others]]): AttentionItem[] => {
    if (job?.waiting === undefined) return [];
    const more = others.length === 0 ? '' : `, and ${counted(others.length, 'more waits', 'more wait')}`;
    const title = `Job ${job.name} of ${job.submittedBy} has waited ${roughDuration(waitedSeconds(job, now))}${more}`;
    const detail = [job.waiting, ...(job.waiting.queue?.obstacles ?? []).slice(0, 1)].map(({ text }) => text).join('. No room is made: ');
    return [{ key, tone: 'warn', title, detail, href: jobHref(job.id) }];
  });
}

function modelItems({ models }: GridState): AttentionItem[] {
  return models.flatMap(({ name, replicas }): AttentionItem[] => {
    const failed = replicas.filter(({ state }) => state === 'failed');
    if (failed.length === 0) return [];
    const tone = replicas.some(({ state }) => state === 'ready') ? 'warn' : 'bad';
    const title = `Model ${name} failed on ${counted(failed.length, 'device')}`;
    return [{ key: `model ${name}`, tone, title, detail: failed[0]?.reason ?? null, href: modelHref(name) }];
  });
}

function deploymentItems({ deployments }: GridState): AttentionItem[] {
  return deployments.flatMap(({ name, tenant, setAside }): AttentionItem[] => {
    if (setAside === 0) return [];
    const title = `Deployment ${name} has set aside ${counted(setAside, 'message')}`;
    const detail = 'Deploy a fix and retry, or discard what is not needed.';
    return [{ key: `deployment ${name} ${tenant}`, tone: 'bad', title, detail, href: deploymentHref({ name, tenant }) }];
  });
}

function maintenanceItems({ maintenance = [] }: GridState): AttentionItem[] {
  return maintenance.flatMap(({ subject, text, fix }): AttentionItem[] =>
    fix === undefined ? [] : [{ key: subject, tone: 'warn', title: subject, detail: `${text}. Fix: ${fix}.`, href: null }],
  );
}

function storageItems({ storage = [] }: GridState): AttentionItem[] {
  return storage.flatMap(({ tenant, usedBytes, quotaBytes }): AttentionItem[] => {
    if (quotaBytes === null || usedBytes < quotaBytes) return [];
    const title = `Tenant ${tenant} has used up its storage quota`;
    const detail = `It stores ${bytes(usedBytes)} of ${bytes(quotaBytes)}, and cannot upload or start work.`;
    return [{ key: `storage ${tenant}`, tone: 'bad', title, detail, href: '/settings?tab=storage' }];
  });
}

/** Everything that needs attention, errors before warnings. */
export function attentionItems(grid: GridState): AttentionItem[] {
  const coordinator = grid.missing.map(({ part, message }): AttentionItem => {
    return { key: `missing ${part}`, tone: 'bad', title: 'The coordinator is impaired', detail: message, href: null };
  });
  const items = [
    ...coordinator,
    ...maintenanceItems(grid),
    ...storageItems(grid),
    ...deviceItems(grid),
    ...modelItems(grid),
    ...deploymentItems(grid),
    ...waitItems(grid),
    ...jobItems(grid),
  ];
  return [...items.filter(({ tone }) => tone === 'bad'), ...items.filter(({ tone }) => tone === 'warn')];
}

/** Unfinished jobs, by whether any of their shards run. */
export function splitOpenJobs(jobs: readonly JobSummary[]): { running: JobSummary[]; waiting: JobSummary[] } {
  const open = jobs.filter(({ state }) => state !== 'done' && state !== 'failed' && state !== 'cancelled');
  const runs = (job: JobSummary): boolean => jobStatus(job) === 'running' || job.state === 'sealing';
  return { running: open.filter(runs), waiting: open.filter((job) => !runs(job)) };
}

export function healthSentence(totals: FleetTotals, jobs: ReturnType<typeof splitOpenJobs>, attention: number, batches = 0): string {
  const ofModels = batches === 0 ? '' : ` and ${counted(batches, 'batch', 'batches')}`;
  const waiting = jobs.waiting.length === 0 ? '' : `, ${count(jobs.waiting.length)} waiting`;
  const verdict = attention === 0 ? 'Nothing needs attention.' : `${counted(attention, 'thing needs', 'things need')} attention.`;
  return `${count(totals.connected)} of ${counted(totals.devices, 'device')} connected, ${counted(jobs.running.length, 'job')}${ofModels} running${waiting}. ${verdict}`;
}
