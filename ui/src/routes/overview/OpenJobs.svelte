<script lang="ts">
  import type { Snippet } from 'svelte';

  import { isGrowing, jobStatus, jobStatusNote, soFar } from '#contract/api/job-status.ts';
  import type { JobSummary } from '#contract/api/live.ts';

  import { jobHref } from '../../app/links.ts';
  import { segmentsOf, segmentsText, acceptedOf } from '../../charts/job-segments.ts';
  import { count, counted, duration } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import SegmentBar from '../../parts/SegmentBar.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import { groupByWait } from './attention.ts';

  /** The first jobs of a list, each with its progress or the reason why it waits. `children` are further list items. */
  const { title, jobs, empty, children }: { title: string; jobs: readonly JobSummary[]; empty: string | null; children?: Snippet } = $props();
  const MAX_LISTED = 6;
  const MAX_NAMED = 3;
  const groups = $derived(groupByWait(jobs));
</script>

<Section {title}>
  <ul class="divided">
    {#each groups.slice(0, MAX_LISTED) as { job, all } (job.id)}
      {const note = $derived(jobStatusNote(job))}
      {const status = $derived(jobStatus(job))}
      {const secondsLeft = $derived(job.progress?.secondsLeft ?? null)}
      <li>
        <span>{#each all.slice(0, MAX_NAMED) as { id, name }, n (id)}{n === 0 ? '' : ', '}<a href={jobHref(id)}>{name}</a>{/each}{#if all.length > MAX_NAMED}{' '}and <a href="/jobs?state=waiting">{count(all.length - MAX_NAMED)} more</a>{/if}{#if all.length === 1}{' '}<span class="small">by {job.submittedBy}</span>{/if}</span>
        {#if status === 'running' || status === 'sealing'}
          {const segments = $derived(segmentsOf(job.counts))}
          <span>{count(acceptedOf(job.counts))} of {counted(job.shards, 'shard')}{soFar(job)}{secondsLeft === null ? '' : `, ${duration(secondsLeft * 1_000)} left`}</span>
          {#if !isGrowing(job)}<div><SegmentBar slim {segments} label={segmentsText(segments)} /></div>{/if}
        {:else}
          <span>{status}</span>
          <!-- "Needs attention" says why a job is unplaceable. -->
          {#if note !== null && status !== 'unplaceable'}<p class="small"><Sentence text={note} isFragment /></p>{/if}
        {/if}
      </li>
    {/each}
    {#if groups.length > MAX_LISTED}<li><a href="/jobs">{counted(groups.slice(MAX_LISTED).flatMap(({ all }) => all).length, 'more job')}</a></li>{/if}
    {@render children?.()}
    {#if jobs.length === 0 && empty !== null}<li><span>{empty}</span></li>{/if}
  </ul>
</Section>

<style>
  ul :global(li) {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: var(--sp-1) var(--sp-3);
    padding: 7px 0;
    color: var(--ink-2);
  }
  ul :global(a) {
    color: var(--ink);
    font-weight: 560;
  }
  div,
  p {
    width: 100%;
  }
</style>
