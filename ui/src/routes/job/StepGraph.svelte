<script lang="ts">
  import { jobStatus } from '#contract/api/job-status.ts';
  import type { JobSummary } from '#contract/api/live.ts';
  import { blockerOf, heldBySteps, stepsBefore } from '#contract/api/step-status.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { jobHref, runHref } from '../../app/links.ts';
  import { acceptedOf } from '../../charts/job-segments.ts';
  import Cell from '../../parts/Cell.svelte';
  import { count, counted } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import { glyphOfJob } from '../../parts/state-glyphs.ts';
  import { loaded } from './loaded.svelte.ts';
  import { BOX, layOutSteps } from './step-layout.ts';

  /** The pipeline that a job is a step of, as a graph. It shows nothing for a job that stands alone. The pipeline's own page passes its `steps`. */
  const { summary, steps }: { summary: JobSummary; steps?: readonly JobSummary[] } = $props();
  const { http } = useSession();
  const now = useNow();
  const REFRESH_MS = 2_000;

  let hasOpenSteps = $state(false);
  const pipeline = loaded(
    () => (steps ? null : `${summary.state} ${hasOpenSteps ? Math.floor(now.current / REFRESH_MS) : ''}`),
    () => http.pipeline(summary.id),
  );
  const jobs = $derived(steps ?? (pipeline.value ?? []).map((job) => (job.id === summary.id ? summary : job)));
  $effect(() => {
    hasOpenSteps = jobs.length > 1 && jobs.some(({ finishedAt }) => finishedAt === null);
  });
  const deleted = $derived(new Set(jobs.flatMap(({ from = [] }) => from).filter((id) => !jobs.some((job) => job.id === id))).size);
  const layout = $derived(jobs.length > 1 || deleted > 0 ? layOutSteps(jobs) : null);
  const arrow = $props.id();

  function statusOf(job: JobSummary): string {
    const held = heldBySteps(job, jobs);
    if (held !== null || job.shardsUnknown) return held ?? job.state;
    return `${jobStatus(job)}, ${count(acceptedOf(job.counts))} of ${counted(job.shards, 'shard')}`;
  }

  function noteOf({ counts, reused = 0 }: JobSummary): string {
    return [counts.failed > 0 ? `${count(counts.failed)} failed` : [], reused > 0 ? `${count(reused)} reused` : []].flat().join(', ');
  }
</script>

{#if layout}
  <Section title="Pipeline" hint="A solid arrow passes output files; a dashed one only waits.">
    {#snippet controls()}{#if !steps && jobs.length > 1}<a href={runHref(jobs.map(({ id }) => id))}>Open the pipeline</a>{/if}{/snippet}
    <div class="scroll">
      <div class="graph" style:width="{layout.width}px" style:height="{layout.height}px">
        <svg width={layout.width} height={layout.height} aria-hidden="true">
          <marker id={arrow} viewBox="0 0 8 8" refX="8" refY="4" markerWidth="6" markerHeight="6" orient="0"><path class="tip" d="M0 0L8 4L0 8z" /></marker>
          {#each layout.edges as { key, path, hasFiles } (key)}<path class={['edge', { waits: !hasFiles }]} d={path} marker-end="url(#{arrow})" />{/each}
        </svg>
        <ol aria-label="Steps">
          {#each layout.steps as { job, x, y } (job.id)}
            {const before = $derived(stepsBefore(job, jobs).map(({ name }) => name).join(', '))}
            {const isBlocked = $derived(blockerOf(job, jobs) !== undefined)}
            <li style:left="{x}px" style:top="{y}px" style:width="{BOX.width}px" style:height="{BOX.height}px">
              <a href={jobHref(job.id)} aria-current={!steps && job.id === summary.id ? 'page' : undefined} title={before === '' ? job.name : `${job.name}, after ${before}`}>
                <b class="truncated"><Cell kind={isBlocked ? 'blocked' : glyphOfJob(jobStatus(job))} /> {job.name}</b>
                <span class={['truncated caption', { fault: job.state === 'failed' && !isBlocked }]}>{statusOf(job)}</span>
                {#if noteOf(job) !== ''}<span class="truncated caption">{noteOf(job)}</span>{/if}
              </a>
            </li>
          {/each}
        </ol>
      </div>
    </div>
    {#if deleted > 0}<p class="quiet">Not shown: {counted(deleted, 'earlier job')}, deleted or too far from this one.</p>{/if}
  </Section>
{:else if pipeline.problem && summary.from}
  <Problem problem={pipeline.problem} title="The pipeline could not be read." />
{/if}

<style>
  .scroll {
    overflow: auto;
    max-height: 420px;
    padding: 4px;
  }
  .graph {
    position: relative;
  }
  li {
    position: absolute;
  }
  a {
    display: grid;
    align-content: center;
    height: 100%;
    padding: 0 var(--sp-3);
    border: 1px solid var(--line-strong);
    border-radius: var(--r-1);
    background: var(--raise);
    color: var(--ink);
    line-height: 1.35;
    text-decoration: none;
  }
  a:hover,
  a[aria-current] {
    border-color: var(--verdigris);
  }
  a[aria-current] {
    background: var(--verdigris-wash);
  }
  b :global(svg) {
    margin-right: 4px;
  }
  .edge {
    fill: none;
    stroke: var(--ink-3);
    stroke-width: 1.25;
  }
  .waits {
    stroke-dasharray: 4 4;
  }
  .tip {
    fill: var(--ink-3);
  }
</style>
