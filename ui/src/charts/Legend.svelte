<script lang="ts">
  import Cell from '../parts/Cell.svelte';
  import { CELL_LABELS, type CellKind } from './cell-kinds.ts';

  /** What the cells of a grid mean. */
  const { kinds, labels = CELL_LABELS }: { kinds: readonly CellKind[]; labels?: typeof CELL_LABELS } = $props();
</script>

<ul class="flow caption" aria-label="What the cells mean">
  {#each kinds as kind (kind)}<li class="beside"><Cell {kind} />{labels[kind]}</li>{/each}
</ul>

<style>
  ul {
    gap: 4px var(--sp-4);
  }
  li {
    gap: 6px;
  }
</style>
