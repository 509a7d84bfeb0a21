<script lang="ts">
  import { onDestroy, tick, untrack } from 'svelte';

  import { personName } from '#contract/api/person.ts';
  import { roughDuration } from '#contract/data/duration-text.ts';
  import { connectArguments } from '#contract/exec/connect-arguments.ts';
  import { SHARD_STATES } from '#contract/jobs/job-states.ts';
  import { shortId } from '#contract/jobs/short-id.ts';

  import { useSession } from '../../app/context.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import { acceptedOf } from '../../charts/job-segments.ts';
  import { watchJob } from '../../live/job-watch.ts';
  import { isTransient } from '../../live/problem.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import { inspectShard } from '../../live/shard-inspector.ts';
  import Command from '../../parts/Command.svelte';
  import Notice from '../../parts/Notice.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import Tabs from '../../parts/Tabs.svelte';
  import { createVerifier } from '../../worker/verifier.ts';
  import AttemptSection from './AttemptSection.svelte';
  import JobCommand from './JobCommand.svelte';
  import JobFailure from './JobFailure.svelte';
  import JobHead from './JobHead.svelte';
  import JobProgress from './JobProgress.svelte';
  import JobRecord from './JobRecord.svelte';
  import JobTimeline from './JobTimeline.svelte';
  import { loaded } from './loaded.svelte.ts';
  import LogViewer from './logs/LogViewer.svelte';
  import NoticeTable from './NoticeTable.svelte';
  import OutputPreview from './outputs/OutputPreview.svelte';
  import JobResults from './results/JobResults.svelte';
  import { shardPageAt } from './shard-pages.ts';
  import { shardReports } from './shard-reports.svelte.ts';
  import ShardList from './ShardList.svelte';
  import ShardPanel from './ShardPanel.svelte';
  import ShardSection from './ShardSection.svelte';
  import ShardVerification from './ShardVerification.svelte';
  import StepGraph from './StepGraph.svelte';
  import ResultTable from './table/ResultTable.svelte';
  import TilePicture from './TilePicture.svelte';

  /** One job, live: what it runs, its progress and failures, its results, the log and output of the selected shard, and all shards. */
  const { job }: { job: string } = $props();
  const { socket, http, timing, identity } = useSession();
  const query = useQuery({ shard: param.integer(), failed: param.flag(), tab: param.oneOf(['log', 'output', 'table', 'timeline', 'verification'], 'log') });
  const TABS = [{ value: 'log', text: 'Log' }, { value: 'output', text: 'Output' }, { value: 'table', text: 'Table' }, { value: 'timeline', text: 'Timeline' }, { value: 'verification', text: 'Verification' }] as const;
  const MAX_WITHOUT_GRID = 10;
  const shard = $derived(query.current.shard);

  const verifier = createVerifier();
  // The application shell creates a new page component for each job.
  const id = untrack(() => job);
  const watch = watchJob({ socket, timing, job: id });
  const inspector = inspectShard({ socket, http, timing, verify: (receipt, claim) => verifier.verify(receipt, claim), job: id });
  onDestroy(() => {
    watch.close();
    inspector.close();
    verifier.close();
  });
  const view = reactive(watch.view);
  const inspected = reactive(inspector.view);
  const refused = $derived(view.current.phase === 'failed');
  const visible = $derived(refused ? null : view.current.summary);
  /** Null for a colleague's job, of which only the head and the progress are shown. */
  const summary = $derived(visible?.isRestricted ? null : visible);

  // The shards of a job with sources are known later.
  const description = loaded(() => summary && String(summary.shardsUnknown), () => http.describeJob(id));

  /** The default selection is the first running shard, or else the first failed one. It is chosen when the page opens, and when the job fails. */
  let opening = $state<number | null>(null);
  let openedFailed = false;
  const selected = $derived(visible?.isRestricted ? null : shard !== null && shard < view.current.states.length ? shard : opening);
  $effect(() => {
    const { states, summary: now } = view.current;
    if (states.length === 0 || (opening !== null && openedFailed === (now?.state === 'failed'))) return;
    openedFailed = now?.state === 'failed';
    const running = now?.finishedAt === null ? states.indexOf(SHARD_STATES.indexOf('leased')) : -1;
    opening = running >= 0 ? running : Math.min(states.length - 1, now?.failure?.shard ?? Math.max(0, states.indexOf(SHARD_STATES.indexOf('failed'))));
  });
  $effect(() => {
    const { states } = view.current;
    if (states.length === 0) return;
    inspector.choose(selected);
  });
  $effect(() => {
    const { states, summary: now } = view.current;
    if (selected !== null && now) inspector.touch(states[selected], JSON.stringify([now.votes, now.interruptions]), now.state === 'failed');
  });

  const page = $derived(shardPageAt(view.current.states, selected ?? 0, query.current.failed));
  const reports = shardReports(id, () => view.current, () => (selected === null ? [] : [...new Set([...page.shards, selected])].sort((a, b) => a - b)), () => query.current.tab === 'output' || summary?.finishedAt !== null);
  const report = $derived(selected === null ? undefined : reports.value?.get(selected));

  /** Results are not masked, so a viewer gets none of a job with secrets. */
  const caller = reactive(identity);
  const hidesResults = $derived(caller.current?.role === 'viewer' && (description.value === null || description.value.secrets !== undefined));
  /** The results of a session are changes to a project, and those of an open job belong to its client. */
  const hasResults = $derived(!hidesResults && summary?.finishedAt != null && acceptedOf(summary.counts) > 0 && summary.session === undefined && summary.open === undefined && description.value?.kind !== 'build');
  /** A failure, a picture of tiles, and the shard that a link names come before the results. */
  const linksToShard = untrack(() => shard !== null || !['log', 'table'].includes(query.current.tab));
  const opensOnResults = $derived(summary?.state === 'done' && !summary.view && !linksToShard);
  /** The results of a finished job include its table. */
  const tabs = $derived(TABS.filter(({ value }) => (value === 'table' ? !hasResults && !hidesResults : value !== 'output' || !hidesResults)));
  const tab = $derived(tabs.some(({ value }) => value === query.current.tab) ? query.current.tab : 'log');
  let shardPanel = $state<HTMLElement>();

  function choose(next: number): void {
    query.set({ shard: next });
  }

  function reveal(next: number): void {
    choose(next);
    void tick().then(() => shardPanel?.scrollIntoView({ block: 'start' }));
  }
</script>

<svelte:head><title>{visible?.name ?? 'Job'} · CorpGrid</title></svelte:head>

{#snippet results()}
  {#if summary && hasResults && (description.value || description.problem)}
    <JobResults {summary} description={description.value} selected={selected ?? 0} onchoose={reveal} />
  {/if}
{/snippet}

<div class="page">
  <JobHead summary={visible} {refused} {hidesResults} isCommand={description.value && description.value.kind === 'command'} />
  {#if view.current.problem}
    <Problem problem={view.current.problem} title={refused ? undefined : 'The job could not be read.'} again={!refused} />
  {/if}
  {#if summary}
    {#if description.value}
      <JobCommand description={description.value} {summary} />
    {:else if description.problem && !isTransient(description.problem)}
      <Problem problem={description.problem} title="The job’s command could not be read." />
    {:else}
      <Skeleton label="The command is loading" rows={2} />
    {/if}
    <JobProgress {summary} isCommand={description.value?.kind === 'command'} />
    {#if summary.session && summary.finishedAt === null}
      <Section title="Connect">
        <div class="stack">
          <Command text="corpgrid {connectArguments(shortId(id), summary.session.ports)}" />
          <p class="quiet">Its owner and admins can connect. The session ends after {roughDuration(summary.session.idleSeconds)} without computing or input.</p>
        </div>
      </Section>
    {:else if summary.session}
      <Section title="Keep its work">
        <div class="stack">
          <Command text="corpgrid results {shortId(id)} --apply" />
          <p class="quiet">In the project’s folder, this writes the session’s changes and keeps your local edits.</p>
        </div>
      </Section>
    {/if}
    <JobFailure {summary} {report} />
    {#if summary.finishedAt !== null && description.value?.kind === 'command'}<JobRecord job={id} command={description.value.command} description={description.value} isCaptured={summary.isCaptured} />{/if}
    <StepGraph {summary} />
    {#if opensOnResults}{@render results()}{/if}
  {/if}
  {#if summary?.shardsUnknown}
    <p class="quiet">This job has no shards{summary.finishedAt === null ? ' yet' : ''}: it gets one for each matching file of its sources.</p>
  {:else if summary?.shards === 0}
    <p class="quiet">Its client has appended no shards{summary.finishedAt === null ? ' yet' : ''}.</p>
  {:else if summary && selected !== null}
    <div class={['shards', { columns: summary.shards > 1 }]} bind:this={shardPanel}>
      <div class="column stack">
        {#if summary.view?.kind === 'tiles'}
          <TilePicture job={id} name={summary.name} picture={summary.view} tiles={summary.shards - (summary.hasMerge ? 1 : 0)} view={view.current} onchoose={choose} />
        {/if}
        <ShardPanel shard={selected} view={inspected.current} {summary} {report} isCommand={description.value?.kind === 'command'} showsProof={query.current.tab === 'verification'}>
          <Tabs label="Details" {tabs} selected={tab} onselect={(next) => query.set({ tab: next })}>
            {#if tab === 'log'}
              <LogViewer job={id} shard={selected} shards={summary.shards} isOpen={summary.finishedAt === null} lastWords={report?.failure?.quote?.text ?? ''} />
            {:else if tab === 'table'}
              <ResultTable {summary} {selected} onchoose={choose} />
            {:else if tab === 'timeline'}
              <JobTimeline {summary} {selected} onchoose={choose} />
              {#if inspected.current.detail}<AttemptSection detail={inspected.current.detail} />{/if}
            {:else if tab === 'verification'}
              <ShardVerification view={inspected.current} {summary} />
            {:else if report?.output}
              {#key `${report.shard} ${report.output.sha256} ${report.attachment?.sha256}`}<OutputPreview job={id} {report} />{/key}
            {:else if report?.failedOutput}
              <p class="quiet">{summary.session ? 'These are the session’s last saved files.' : 'The failed shard left these files.'} They are not a result, and no receipt covers them.</p>
              {#key `${report.shard} ${report.failedOutput.sha256}`}<OutputPreview job={id} {report} />{/key}
            {:else if report?.attachment}
              <p class="quiet">The shard’s files could not be returned. This is what it printed, and no receipt covers it.</p>
              {#key `${report.shard} ${report.attachment.sha256}`}<OutputPreview job={id} {report} />{/key}
            {:else if report}
              <p class="quiet">This shard has no result.</p>
            {:else if reports.problem}
              <Problem problem={reports.problem} title="The output could not be read." />
            {:else}
              <Skeleton label="The output is loading" rows={3} />
            {/if}
          </Tabs>
        </ShardPanel>
      </div>
      {#if summary.shards > 1}
        <div class="column stack">
          {#snippet list()}
            <ShardList view={view.current} {summary} {page} reports={reports.value} {selected} bind:onlyFailed={() => query.current.failed, (failed) => query.set({ failed })} onchoose={choose} />
          {/snippet}
          {#if summary.shards > MAX_WITHOUT_GRID}
            <ShardSection view={view.current} {selected} onchoose={choose} />
            {@render list()}
          {:else}
            <Section title="Shards">{@render list()}</Section>
          {/if}
        </div>
      {/if}
    </div>
  {:else if visible?.isRestricted}
    <JobProgress summary={visible} isCommand={false} />
    <Notice tone="note"><p>This job belongs to <b>{personName(visible.submittedBy)}</b>. Its command, files, logs and results are private.</p></Notice>
    <StepGraph summary={visible} />
  {:else if !refused}
    <Skeleton label="The job is loading" rows={10} />
  {/if}
  {#if !opensOnResults}{@render results()}{/if}
  {#if summary?.finishedAt}<NoticeTable job={id} />{/if}
</div>

<style>
  .page {
    gap: var(--sp-4);
  }
  .shards {
    scroll-margin-top: 64px;
  }
  .columns {
    gap: var(--sp-5) var(--sp-6);
  }
  .column {
    gap: var(--sp-5);
  }
  @media (width > 1180px) {
    .columns {
      grid-template-columns: minmax(0, 3fr) minmax(0, 2fr);
    }
  }
</style>
