<script lang="ts">
  import Cell from '../parts/Cell.svelte';
  import { CELL_LABELS, type CellKind } from './cell-kinds.ts';

  /** What the cells of a grid mean. */
  const { kinds, labels = CELL_LABELS }: { kinds: readonly CellKind[]; labels?: typeof CELL_LABELS } = $props();
</script>

<ul class="flow caption cell-legend" aria-label="What the cells mean">
  {#each kinds as kind (kind)}<li><Cell {kind} />{labels[kind]}</li>{/each}
</ul>
