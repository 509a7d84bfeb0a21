<script lang="ts">
  import type { Segment } from '../charts/job-segments.ts';

  /** A stacked bar of shards or devices by state. `label` is its text alternative. */
  const { segments, label, slim = false }: { segments: readonly Segment[]; label: string; slim?: boolean } = $props();
</script>

<div class={['bar', { slim }]} role="img" aria-label={label}>
  {#each segments as segment (segment.kind)}<i class="fill {segment.kind}" style:flex-grow={segment.cells}></i>{/each}
</div>

<style>
  .bar {
    display: flex;
    gap: 2px;
    height: 14px;
    min-width: 40px;
  }
  .slim {
    height: 8px;
    gap: 1px;
  }
  i {
    flex: 1 1 0;
    min-width: 3px;
    transition: flex-grow 120ms var(--ease);
  }
  .voting {
    background: var(--verdigris-wash);
    box-shadow: inset 0 0 0 1px var(--verdigris);
  }
  /* Not filled, because that would read as progress. */
  .running {
    background: linear-gradient(to top, var(--cobalt) 35%, var(--line) 0);
  }
  .blocked {
    box-shadow: inset 0 0 0 1px var(--line-strong);
  }
</style>
