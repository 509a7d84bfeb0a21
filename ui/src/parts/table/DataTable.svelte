<script lang="ts" generics="Row">
  import type { Snippet } from 'svelte';

  import TableHead from './TableHead.svelte';

  /** A table whose `columns` are `Column` components. They are rendered once more for the headings, so a table without rows has none. */
  interface Props {
    rows: readonly Row[];
    /** Default: the row's index. */
    key?: (row: Row) => unknown;
    /** On a narrow page, each row becomes a block with one line per cell. */
    stacked?: boolean;
    columns: Snippet<[row: Row, index: number]>;
  }
  const { rows, key, stacked = true, columns }: Props = $props();
</script>

<table class={['data-table', { stacked }]}>
  <TableHead>{#each rows.slice(0, 1) as row}{@render columns(row, 0)}{/each}</TableHead>
  <tbody>
    {#each rows as row, index (key?.(row) ?? index)}<tr>{@render columns(row, index)}</tr>{/each}
  </tbody>
</table>
