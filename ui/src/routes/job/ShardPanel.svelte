<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';
  import { inputLabel, type ShardReport } from '#contract/api/shard-reports.ts';

  import { jobHref } from '../../app/links.ts';
  import { isStopped, kindOfState, labelsOf } from '../../charts/cell-kinds.ts';
  import { isTransient } from '../../live/problem.ts';
  import type { ShardView } from '../../live/shard-inspector.ts';
  import Badge from '../../parts/Badge.svelte';
  import Cell from '../../parts/Cell.svelte';
  import { bytes, count, counted, duration, shortHash } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import ProofNotice from './ProofNotice.svelte';
  import ShardFiles from './ShardFiles.svelte';
  import VoteRow from './VoteRow.svelte';
  import { glyphOfShard, isByTrusted, isChecked } from './vote-verdict.ts';
  import WhyWaiting from './WhyWaiting.svelte';

  const OPEN = new Set<string>(['blocked', 'pending', 'leased', 'voting']);

  /** The selected shard: its input, its votes, and what this browser verified. */
  const { view, summary, report, isMerge }: { view: ShardView; summary: JobSummary; report: ShardReport | undefined; isMerge: boolean } = $props();

  const detail = $derived(view.detail);
  const stopped = $derived(isStopped(summary.state));
  const agreeing = $derived(detail?.votes.filter((vote) => vote.state === 'accepted' && vote.agrees) ?? []);
  const hint = $derived.by(() => {
    if (!detail) return '';
    const quorum = isByTrusted(detail) ? `a trusted device decided, ${counted(detail.votes.length, 'vote')}` : detail.maxError !== undefined ? `error ≤ ${detail.maxError}, ${counted(detail.votes.length, 'vote')}` : detail.votes.length === 0 ? `quorum ${detail.quorum}` : `quorum ${detail.quorum} of ${counted(detail.votes.length, 'vote')}`;
    const isAccepted = detail.output !== null && agreeing.length > 0;
    const started = Math.min(...detail.attempts.map((attempt) => attempt.leasedAt));
    return isAccepted && Number.isFinite(started) ? `${quorum}, accepted after ${duration(Math.max(...agreeing.map((vote) => vote.at)) - started)}` : quorum;
  });
</script>

<Section title={view.index === null ? 'Shard' : `Shard ${count(view.index)}${isMerge ? ' (merge)' : ''}`} {hint}>
  <div class="panel" aria-busy={view.phase === 'loading'}>
    {#if view.phase === 'none'}
      <p class="quiet">Select a shard to see its votes.</p>
    {:else if view.phase === 'loading'}
      <Skeleton label="The shard is loading" rows={3} />
    {:else if view.phase === 'failed' && view.problem}
      <Problem problem={view.problem} title="This shard could not be read." again={isTransient(view.problem)} />
    {:else if detail}
      {@const kind = kindOfState(detail.state, summary.verified, stopped)}
      {@const glyph = stopped && OPEN.has(detail.state) ? kind : glyphOfShard(detail, kind)}
      {#if report && inputLabel(report.input) !== ''}<p><code>{inputLabel(report.input)}</code></p>{/if}
      <p class="state">
        <Cell kind={glyph} size={14} />
        <span>{glyph === 'accepted' ? 'accepted' : labelsOf(summary.state)[glyph]}{detail.state === 'sealed' ? ' and sealed' : ''}</span>
        {#if !isChecked(detail) && detail.votes.length > 0}<Badge>Unverified: one device</Badge>{/if}
        {#if detail.output}<span class="output" title={detail.output.sha256}>output <code>{shortHash(detail.output.sha256)}</code> · {bytes(detail.output.size)}</span>{/if}
      </p>
      {#if detail.state === 'failed' && report?.reason}<p class="failure">{report.reason}</p>{/if}
      {#if report?.failedOutput}<p class="quiet">The Output tab has the declared files that it left.</p>{/if}
      {#if report?.reusedFrom}
        <p class="quiet">This result was reused from <a href={jobHref(report.reusedFrom.job, report.reusedFrom.shard)}>an earlier job</a>.</p>
      {:else if report?.inheritedFrom}
        <p class="quiet">This result was inherited from <a href={jobHref(report.inheritedFrom, detail.index)}>an earlier run</a>{report.beforeChange ? ', which had other files or limits' : ''}.</p>
      {:else if detail.votes.length === 0}
        <p class="quiet">{detail.state === 'failed' || stopped ? 'No device returned a result.' : detail.attempts.some((attempt) => attempt.endedAt === null) ? 'No votes yet; a device is running the shard.' : 'No votes yet.'}</p>
      {:else}
        <ul aria-label="Votes">
          {#each detail.votes as vote (`${vote.fence.epoch}.${vote.fence.seq}`)}<VoteRow {vote} {detail} proof={view.proof} />{/each}
        </ul>
      {/if}
      {#if OPEN.has(detail.state) && summary.finishedAt === null}{#key detail.index}<WhyWaiting job={detail.job} shard={detail.index} />{/key}{/if}
      <ProofNotice proof={view.proof} {detail} />
      {#key detail.index}<ShardFiles {detail} isFileSet={summary.hasOutputs === true && !isMerge} proof={view.proof} />{/key}
    {/if}
  </div>
</Section>

<style>
  .panel {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--sp-3);
    align-content: start;
  }
  .state {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 4px var(--sp-3);
    font-weight: 520;
  }
  .output {
    margin-left: auto;
    color: var(--ink-2);
    font-size: var(--fs-1);
    font-weight: 420;
  }
  .failure {
    max-height: 9em;
    overflow: clip;
    color: var(--signal);
  }
  ul {
    border-top: 1px solid var(--line);
  }
</style>
