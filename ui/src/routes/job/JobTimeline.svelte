<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';

  import { useNow, useSession } from '../../app/context.ts';
  import { deviceHref } from '../../app/links.ts';
  import { timelineOf } from '../../charts/job-timeline.ts';
  import { isTransient } from '../../live/problem.ts';
  import { clock, count, duration } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { loaded } from './loaded.svelte.ts';

  /** The job's latest attempts over time, with one lane per device. */
  const { summary, selected, onchoose }: { summary: JobSummary; selected: number; onchoose: (shard: number) => void } = $props();
  const { http } = useSession();
  const now = useNow();

  const MAX_EVENTS = 1_000;
  /** The coordinator sorts all attempts of the job for each request, so a large job is polled less often. */
  const refreshMs = $derived(2_000 + summary.shards / 10);
  const events = loaded(
    () => String(summary.finishedAt ?? Math.floor(now.current / refreshMs)),
    () => http.jobHistory(summary.id, { limit: MAX_EVENTS }),
  );
  const timeline = $derived(events.value && timelineOf(events.value, summary.finishedAt ?? now.current));
</script>

{#if events.problem}
  <Problem problem={events.problem} title="The timeline could not be read." again={isTransient(events.problem)} />
{:else if events.value === null}
  <Skeleton label="The timeline is loading" rows={3} />
{:else if timeline === null}
  <p class="quiet">No shard has started.</p>
{:else}
  <div class="timeline">
    <p class="axis quiet">
      <span>{clock(timeline.startedAt, now.current, 'seconds')}</span>
      <span>{duration(timeline.endedAt - timeline.startedAt)}{events.value.length === MAX_EVENTS ? ', latest attempts only' : ''}</span>
      <span>{clock(timeline.endedAt, now.current, 'seconds')}</span>
    </p>
    <ol aria-label="Attempts by device">
      {#each timeline.lanes as lane (lane.device)}
        {const height = $derived(lane.tracks > 4 ? 8 : 22)}
        <li>
          <a class="truncated" href={deviceHref(lane.device)}>{lane.deviceName}</a>
          <div style:height="{lane.tracks * height}px">
            {#each lane.bars as bar}
              {const text = $derived(`shard ${count(bar.shard)}, ${duration(bar.milliseconds)}, ${bar.label}`)}
              <!-- The keyboard selects shards in the grid and the list: hundreds of tab stops here would not help. -->
              <button type="button" tabindex="-1" class={['attempt-bar', bar.kind, { selected: bar.shard === selected }]} title={text} aria-label={text} style:left="{bar.from * 100}%" style:width="{(bar.to - bar.from) * 100}%" style:top="{bar.track * height}px" style:height="{height - 2}px" onclick={() => onchoose(bar.shard)}>
                {#if height > 8}<span>shard {count(bar.shard)}{bar.kind === 'bad' ? ' ✕' : ''}{bar.note ? `, ${bar.note}` : ''}</span>{/if}
              </button>
            {/each}
          </div>
        </li>
      {/each}
    </ol>
  </div>
{/if}

<style>
  .timeline {
    --label: 180px;
  }
  .axis {
    display: flex;
    justify-content: space-between;
    gap: var(--sp-3);
    margin-left: var(--label);
    font-size: var(--fs-1);
  }
  ol {
    max-height: 520px;
    overflow: hidden auto;
  }
  li {
    display: grid;
    grid-template-columns: var(--label) minmax(0, 1fr);
    align-items: center;
    padding: 6px 0 4px;
    border-bottom: 1px solid var(--line);
  }
  a {
    padding-right: var(--sp-2);
    font-weight: 520;
  }
  li div {
    position: relative;
  }
  button {
    position: absolute;
    padding: 0;
    overflow: hidden;
    container-type: inline-size;
    font-size: var(--fs-1);
    text-align: left;
    white-space: nowrap;
  }
  button span {
    padding-left: 6px;
  }
  @container (max-width: 72px) {
    button span {
      display: none;
    }
  }
  .selected {
    outline: 1px solid var(--ink);
    outline-offset: -1px;
  }
  @media (max-width: 640px) {
    .timeline {
      --label: 84px;
    }
  }
</style>
