<script lang="ts">
  import { onDestroy } from 'svelte';

  import { shardActivity } from '#contract/api/interruptions.ts';
  import { jobStatus } from '#contract/api/job-status.ts';
  import type { JobSummary } from '#contract/api/live.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { jobHref, scheduleHref } from '../../app/links.ts';
  import { clearOnReconnect } from '../../live/on-reconnect.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Cell from '../../parts/Cell.svelte';
  import { clock, counted } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import { glyphOfJob } from '../../parts/state-glyphs.ts';
  import JobActions from './JobActions.svelte';
  import { loaded } from './loaded.svelte.ts';

  /**
   * The name, origin, status and actions of a job. `summary` is null while it loads, and if the request was `refused`.
   * `isCommand` is null until the job's description has loaded. The heading stays the same element, because it has the focus after a navigation.
   */
  const { summary, refused, isCommand, hidesResults }: { summary: JobSummary | null; refused: boolean; isCommand: boolean | null; hidesResults: boolean } = $props();
  const now = useNow();
  const action = new Action();
  const { socket, http } = useSession();
  const may = useMay();
  const running = $derived(summary === null ? 0 : shardActivity(summary).running);
  const schedules = loaded(() => (summary?.schedule && may('GET /api/schedules') ? summary.id : null), () => http.schedules(summary?.tenant));
  const isScheduleDeleted = $derived(schedules.value?.every(({ name }) => name !== summary?.schedule?.name) === true);
  onDestroy(clearOnReconnect(socket.connection, () => action.problem, () => action.clear()));
</script>

<header class="flow">
  <div class="heading">
    <p class="trail"><a href="/jobs">Jobs</a>{#if summary}&nbsp;/ <span title={summary.id}>{summary.id.slice(0, 8)}</span>{/if}</p>
    <div class="title flow">
      <h1 tabindex="-1" class={{ hidden: !summary && !refused }}>{summary?.name ?? (refused ? 'This job cannot be shown' : 'Job')}</h1>
      {#if summary}
        <p class="flow">
          <span class="state {summary.state}"><Cell kind={glyphOfJob(jobStatus(summary))} />{jobStatus(summary)}</span>
          <span>Submitted by {summary.submittedBy}, {clock(summary.submittedAt, now.current)}</span>
          {#if summary.schedule}<span>A run of {#if isScheduleDeleted}the deleted schedule {summary.schedule.name}{:else}<a href={scheduleHref(summary.schedule.name, summary.tenant)}>{summary.schedule.name}</a>{/if}</span>{/if}
          {#if summary.state === 'paused' && running > 0}<span role="status"><b>{counted(running, 'running shard continues', 'running shards continue')}</b>, and no others start.{summary.session ? '' : ' Suspend halts running shards too.'}</span>{/if}
          {#if summary.reused}<span>{counted(summary.reused, 'result')} reused from earlier jobs</span>{/if}
          {#if summary.inherited}<span>{counted(summary.inherited.shards, 'result')} inherited from <a href={jobHref(summary.inherited.job)}>the earlier run</a>{summary.inherited.beforeChange ? ', from before a change of files or limits' : ''}</span>{/if}
        </p>
      {/if}
    </div>
  </div>
  {#if summary && !summary.isRestricted}<JobActions {summary} {action} {isCommand} {hidesResults} />{/if}
</header>

{#if action.problem}<Problem problem={action.problem} />{/if}

<style>
  header {
    gap: var(--sp-3) var(--sp-5);
    align-items: end;
  }
  .heading {
    flex: 1 1 420px;
    min-width: 0;
  }
  .title {
    align-items: baseline;
    gap: 2px var(--sp-5);
  }
  .title p {
    align-items: baseline;
    gap: 2px var(--sp-4);
    color: var(--ink-2);
  }
  .state {
    color: var(--ink);
    font-weight: 520;
  }
  .done {
    color: var(--verdigris);
  }
  .failed {
    color: var(--signal);
  }
  .state :global(svg) {
    margin-right: 7px;
  }
</style>
