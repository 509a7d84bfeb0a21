<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';
  import { restsOnTrusted } from '#contract/api/rests-on-trusted.ts';

  import { useNow } from '../../app/context.ts';
  import { isStopped, labelsOf } from '../../charts/cell-kinds.ts';
  import { segmentsOf, segmentsText, settledOf } from '../../charts/job-segments.ts';
  import { createPace } from '../../live/pace.ts';
  import { count, counted, duration } from '../../parts/format.ts';
  import SegmentBar from '../../parts/SegmentBar.svelte';
  import WhyWaiting from './WhyWaiting.svelte';

  /** How far a job is, in one bar and one line of figures, and why what waits is waiting. */
  const { summary }: { summary: JobSummary } = $props();
  const now = useNow();

  const counts = $derived(summary.counts);
  const stopped = $derived(isStopped(summary.state));
  const segments = $derived(segmentsOf(counts, summary.verified, stopped));
  const byTrusted = $derived(restsOnTrusted(summary));
  const labels = $derived(labelsOf(summary.state, byTrusted));
  const figures = $derived(
    [
      ...(stopped
        ? [
            { shards: counts.voting + counts.leased, words: labels.blocked },
            { shards: counts.pending + counts.blocked, words: labels.waiting },
          ]
        : [
            { shards: counts.voting, words: 'awaiting quorum' },
            { shards: counts.leased, words: 'running' },
            { shards: counts.pending, words: 'waiting' },
            { shards: counts.blocked, words: 'blocked until the others are accepted' },
          ]),
      { shards: counts.failed, words: 'failed' },
    ].filter((figure) => figure.shards > 0),
  );
  const waiting = $derived(summary.finishedAt === null ? counts.pending + counts.blocked : 0);
  /** Long enough for a device to take the first shard, if there is one that can. */
  const STUCK_AFTER_MS = 10_000;
  const stuck = $derived(summary.state !== 'paused' && counts.pending + counts.blocked === summary.shards && now.current - summary.submittedAt > STUCK_AFTER_MS);
  const took = $derived(duration((summary.finishedAt ?? now.current) - summary.submittedAt));

  const pace = createPace();
  const left = $derived.by(() => {
    if (summary.state !== 'running') return null;
    pace.note(settledOf(counts), now.current);
    return pace.left(summary.shards - settledOf(counts), now.current);
  });
</script>

<div class="progress">
  <SegmentBar {segments} label={segmentsText(segments, labels)} />
  <p class="figures">
    <span><b>{count(settledOf(counts))}</b> of {count(summary.shards)} {summary.verified ? labels.agreed : settledOf(counts) === 0 ? 'accepted' : 'accepted, nobody checked them'}</span>
    {#each figures as figure (figure.words)}<span class:bad={figure.words === 'failed'}><b>{count(figure.shards)}</b> {figure.words}</span>{/each}
    <span><b>{count(summary.votes)}</b> {summary.votes === 1 ? 'vote' : 'votes'}</span>
    <span>{summary.finishedAt === null ? `${took} so far` : `took ${took}`}</span>
    {#if left !== null}<span class="running">about {duration(left)} left</span>{/if}
  </p>
  {#if byTrusted}<p class="quiet">Where fewer devices than the quorum agreed, a trusted device decided.</p>{/if}
  {#if waiting > 0}<WhyWaiting job={summary.id} {waiting} {stuck} />{/if}
  {#if summary.reasons.length > 0}
    <ul aria-label="Reasons">
      {#each summary.reasons as { reason, shards } (reason)}
        <li class:bad={summary.state === 'failed'}>{#if shards > 1}<b>{counted(shards, 'shard')}:</b>&nbsp;{/if}{reason}</li>
      {/each}
    </ul>
  {/if}
</div>

<style>
  .progress {
    display: grid;
    gap: var(--sp-2);
  }
  .figures {
    display: flex;
    flex-wrap: wrap;
    gap: 2px var(--sp-6);
    color: var(--ink-2);
  }
  b {
    color: var(--ink);
  }
  .running {
    color: var(--copper);
  }
  ul {
    display: flex;
    flex-wrap: wrap;
    gap: 2px var(--sp-6);
    color: var(--ink-2);
  }
  .bad,
  .bad b {
    color: var(--signal);
  }
  @media (max-width: 640px) {
    .figures,
    ul {
      column-gap: var(--sp-4);
    }
  }
</style>
