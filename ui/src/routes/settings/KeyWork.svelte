<script lang="ts">
  import type { KeySummary } from '#contract/api/access.ts';
  import { shardActivity } from '#contract/api/interruptions.ts';
  import { jobStatus } from '#contract/api/job-status.ts';

  import { useSession } from '../../app/context.ts';
  import { deploymentHref, jobHref, modelHref, openJobsHref, scheduleHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { counted } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';

  /** What revoking a key leaves, and what it ends. */
  const { key }: { key: KeySummary } = $props();
  const MAX_JOBS = 8;
  const polled = usePolled(useSession().http.keyWork, () => [key.id], 60_000);
</script>

<ReadState {polled} what="jobs and schedules of the key" />
{#if polled.value}
  {const { jobs, hasMoreJobs, deployments, servers, schedules, tokens } = $derived(polled.value)}
  <div>
    <p>{#if jobs.length === 0}{key.name} has no unfinished job.{:else}<b>{hasMoreJobs ? 'More than ' : ''}{counted(jobs.length, 'job')} will continue.</b> <a href={openJobsHref(key.name, key.role === 'admin' ? '' : key.tenant)}>Review or cancel</a>{/if}</p>
    <ul>
      {#each jobs.slice(0, MAX_JOBS) as job (job.id)}<li><a href={jobHref(job.id)}>{job.name}</a>: {jobStatus(job)}, {shardActivity(job).running} of {counted(job.shards, 'shard')} on machines</li>{/each}
    </ul>
  </div>
  {#each deployments as one}<p>The deployment <a href={deploymentHref(one)}>{one.name}</a> will continue.</p>{/each}
  {#each servers ?? [] as name}<p>The server of the model <a href={modelHref(name)}>{name}</a> will continue.</p>{/each}
  {#each schedules as { name, tenant }}<p>The schedule <a href={scheduleHref(name, tenant)}>{name}</a> <b>will stop</b> until someone replaces it.</p>{:else}<p>No schedule uses this key.</p>{/each}
  {#if tokens.length > 0}<p><b>{counted(tokens.length, 'enrolment token')} will be revoked:</b> {[...new Set(tokens.map(({ name }) => name))].join(', ')}.</p>{/if}
{/if}
