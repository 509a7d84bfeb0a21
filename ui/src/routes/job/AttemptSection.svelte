<script lang="ts">
  import type { ShardDetail } from '#contract/api/live.ts';

  import { useNow } from '../../app/context.ts';
  import { deviceHref } from '../../app/links.ts';
  import { attemptChart, type AttemptLine } from '../../charts/attempt-lines.ts';
  import { clock, count, duration } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';

  /** The attempts of the selected shard: device, time and outcome. */
  const { detail }: { detail: ShardDetail } = $props();
  const now = useNow();
  const chart = $derived(attemptChart(detail, now.current));

  const time = (at: number): string => clock(at, now.current, 'seconds');
  /** A label goes inside a wide bar, and otherwise on the side with more space. */
  function side(line: AttemptLine): 'inside' | 'after' | 'before' {
    if (line.to - line.from > 0.3) return 'inside';
    return line.to < 0.65 ? 'after' : 'before';
  }
</script>

{#if chart}
  <Section title="Attempts" hint="on shard {count(detail.index)}, {time(chart.startedAt)} to {chart.endedAt === null ? 'now' : time(chart.endedAt)}">
    <ol>
      {#each chart.lines as line (line.id)}
        <li>
          <p class="truncated"><a href={deviceHref(line.device)}>{line.deviceName}</a></p>
          <div class="axis">
            <i class="attempt-bar {line.kind}" style:left="{line.from * 100}%" style:width="{(line.to - line.from) * 100}%"></i>
            <span class={side(line)} style:--from="{line.from * 100}%" style:--to="{line.to * 100}%">{line.label} · {duration(line.milliseconds)}</span>
          </div>
          {#if line.reason !== null}<p class="reason caption">{line.reason}</p>{/if}
        </li>
      {/each}
    </ol>
  </Section>
{/if}

<style>
  ol {
    container-type: inline-size;
  }
  li {
    display: grid;
    grid-template-columns: 168px 1fr;
    gap: 0 var(--sp-3);
    align-items: center;
    grid-template-rows: minmax(34px, auto);
    border-bottom: 1px solid var(--line);
  }
  .reason {
    grid-column: -2;
    padding-bottom: 6px;
  }
  a {
    font-weight: 520;
    margin-right: 6px;
  }
  .axis {
    position: relative;
    height: 22px;
    overflow: hidden;
  }
  i {
    position: absolute;
    inset-block: 0;
  }
  span {
    position: absolute;
    line-height: 22px;
    font-size: var(--fs-1);
    white-space: nowrap;
  }
  .inside {
    left: calc(var(--from) + 10px);
  }
  .after {
    left: calc(var(--to) + 10px);
  }
  .before {
    right: calc(100% - var(--from) + 8px);
  }
  .good {
    background: var(--verdigris-wash);
  }
  .lost + .inside {
    padding: 0 4px;
    background: var(--bg);
    line-height: 16px;
    top: 3px;
  }
  @container (max-width: 640px) {
    li {
      grid-template-columns: minmax(0, 1fr);
      gap: 2px;
      padding: 6px 0;
    }
  }
</style>
