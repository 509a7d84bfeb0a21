<script lang="ts">
  import { estimateText, interruptionsText, repetitionsText, shardActivity } from '#contract/api/interruptions.ts';
  import { isGrowing } from '#contract/api/job-status.ts';
  import type { JobSummary } from '#contract/api/live.ts';
  import { restsOnTrusted } from '#contract/api/rests-on-trusted.ts';
  import { uploadText } from '#contract/api/upload-status.ts';
  import { timingText } from '#contract/api/words/timing-words.ts';

  import { useMay, useNow, useRouter } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { isStopped, labelsOf } from '../../charts/cell-kinds.ts';
  import { segmentsOf, segmentsText, acceptedOf } from '../../charts/job-segments.ts';
  import Button from '../../parts/Button.svelte';
  import { count, counted, duration, percent } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import SegmentBar from '../../parts/SegmentBar.svelte';
  import { limitsToLower, LOWERED_LIMITS } from '../jobs/new/lowered-limits.ts';
  import DeviceLacks from './DeviceLacks.svelte';
  import QueueFacts from './QueueFacts.svelte';
  import WhyNotReused from './WhyNotReused.svelte';
  import WhyWaiting from './WhyWaiting.svelte';

  /** A job's progress as a bar and a line of figures, and the reason if it waits. */
  const { summary, isCommand }: { summary: JobSummary; isCommand: boolean } = $props();
  const may = useMay();
  const router = useRouter();
  const now = useNow();

  const counts = $derived(summary.counts);
  const stopped = $derived(isStopped(summary.state));
  const byTrusted = $derived(restsOnTrusted(summary));
  const labels = $derived(labelsOf(summary.state));
  const activity = $derived(shardActivity(summary));
  const voting = $derived(Math.min(counts.voting, activity.running));
  const segments = $derived(segmentsOf({ ...counts, voting, leased: activity.running - voting, pending: activity.waiting + activity.suspended - counts.blocked }, stopped));
  const interruptions = $derived((activity.suspended > 0 ? repetitionsText : interruptionsText)(summary.interruptions));
  const figures = $derived(
    [
      ...(stopped
        ? [
            { shards: counts.voting + counts.leased, label: labels.blocked },
            { shards: counts.pending + counts.blocked, label: labels.waiting },
          ]
        : [
            { shards: voting, label: 'awaiting quorum' },
            // From its first result on, a job's shards can be leased ahead. The summary does not say which of them have started.
            { shards: activity.running - voting, label: summary.votes > 0 ? 'running or queued' : 'running' },
            { shards: activity.suspended, label: 'suspended' },
            { shards: activity.waiting - counts.blocked, label: 'waiting' },
            { shards: counts.blocked, label: 'blocked until the others are done' },
          ]),
      { shards: counts.failed, label: 'failed' },
    ].filter((figure) => figure.shards > 0),
  );
  const waiting = $derived(summary.finishedAt === null ? counts.pending + counts.blocked : 0);
  const isStalled = $derived(summary.waiting !== undefined || summary.state === 'queued');
  const canRepeat = $derived(isCommand && summary.open === undefined && summary.session === undefined && may('GET /api/jobs/:id/spec'));
  const lowerable = $derived(canRepeat && summary.waiting?.status === 'unplaceable' ? limitsToLower(summary.waiting) : []);
  const upload = $derived(summary.waiting?.reason === 'upload' ? null : uploadText(summary));
  const took = $derived(duration((summary.finishedAt ?? now.current) - summary.submittedAt));
  const progress = $derived(summary.waiting === undefined ? summary.progress : undefined);
</script>

<div class="progress">
  {#if !summary.shardsUnknown}
    <!-- A full bar would suggest that an open job is done. -->
    {#if !isGrowing(summary)}<SegmentBar {segments} label={segmentsText(segments, labels)} />{/if}
    <p class="figures flow">
      <span><b>{count(acceptedOf(counts))}</b> of {count(summary.shards)} done</span>
      {#each figures as figure (figure.label)}<span class={{ bad: figure.label === 'failed' }}><b>{count(figure.shards)}</b> {figure.label}</span>{/each}
      <span>{summary.finishedAt === null ? `${took} so far` : (timingText(summary) ?? `took ${took}`)}</span>
      {#if interruptions}<span>{interruptions}</span>{/if}
      {#if progress && progress.fraction > 0}
        <span class="running">{percent(progress.fraction, 1)} of the work{estimateText(progress) === null ? '' : `, ${estimateText(progress)}`}</span>
      {/if}
    </p>
  {/if}
  {#if summary.waiting}
    {const { status, text, ahead, lacks, queue } = $derived(summary.waiting)}
    <Notice tone={status === 'unplaceable' ? 'warn' : 'note'} role="status">
      <p>{#if ahead}Waiting behind <a href={jobHref(ahead.id)}>{ahead.name}</a><Sentence text={text.slice(`behind ${ahead.name}`.length)} isFragment />.{:else}<Sentence {text} />{/if}</p>
      {#if queue}<QueueFacts {queue} />{/if}
      {#if lacks}<DeviceLacks {lacks} />{/if}
      {#if status === 'unplaceable'}<p>The job starts when a suitable device joins.{lacks ? '' : ' Otherwise cancel it and ask for less.'}</p>{/if}
      {#if lowerable.length > 0}
        <div class="advice flow">
          {#each lowerable as limit (limit)}<Button look="solid" onclick={() => router.go(`/jobs/new?again=${summary.id}&less=${limit}`)}>{LOWERED_LIMITS[limit].button}</Button>{/each}
        </div>
      {/if}
    </Notice>
  {/if}
  {#if upload}<Notice tone={summary.upload?.stopped ? 'warn' : 'note'}><p><Sentence text={upload} /></p></Notice>{/if}
  {#if summary.warnings}
    <Notice tone="warn">{#each summary.warnings as { text } (text)}<p><Sentence {text} /></p>{/each}</Notice>
  {/if}
  {#if summary.repairedBy}<Notice tone="warn"><p>Some shards lacked files of their submitter, and were repeated. <a href={jobHref(summary.repairedBy)}>The repair</a> has this job’s results.</p></Notice>{/if}
  {#if summary.repairOf}<p class="quiet">This job repeats the shards of <a href={jobHref(summary.repairOf)}>an earlier job</a> that lacked files.</p>{/if}
  {#if summary.reused === 0 && !summary.inherited}<WhyNotReused job={summary.id} />{/if}
  {#if isGrowing(summary)}<p class="quiet">This job is open: its client can add more shards.</p>{/if}
  {#each summary.notes ?? [] as line (line)}<p class="quiet"><Sentence text={line} /></p>{/each}
  {#if byTrusted}<p class="quiet">Where fewer devices than the quorum agreed, a trusted device decided.</p>{/if}
  {#if !summary.isRestricted && (waiting > 0 || (summary.waiting && activity.suspended === 0))}<WhyWaiting job={summary.id} waiting={waiting || counts.leased + counts.voting} {isStalled} />{/if}
  <!-- For a queued job, WhyWaiting shows the same reasons, and for a failed one JobFailure does. -->
  {#if summary.reasons.length > 0 && summary.state !== 'failed' && !(summary.state === 'queued' && waiting > 0)}
    <ul class="figures flow" aria-label="Reasons">
      {#each summary.reasons as { reason, shards } (reason)}
        <li>{#if shards > 1}<b>{counted(shards, 'shard')}:</b>&nbsp;{/if}{reason}</li>
      {/each}
    </ul>
  {/if}
</div>

<style>
  .progress {
    display: grid;
    gap: var(--sp-2);
  }
  .advice {
    margin-top: var(--sp-2);
  }
  .figures {
    gap: 2px var(--sp-6);
    color: var(--ink-2);
  }
  b {
    color: var(--ink);
  }
  .running {
    color: var(--cobalt);
  }
  .bad,
  .bad b {
    color: var(--signal);
  }
  @media (max-width: 640px) {
    .figures {
      column-gap: var(--sp-4);
    }
  }
</style>
