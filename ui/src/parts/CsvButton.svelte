<script lang="ts" generics="T">
  import { Action } from './action.svelte.ts';
  import Button from './Button.svelte';
  import { type CsvColumns, toCsv } from './csv.ts';
  import Problem from './Problem.svelte';
  import { saveFile } from './save-file.ts';

  /** Saves rows as `name`.csv. `rows` may load them. */
  const { name, columns, rows }: { name: string; columns: CsvColumns<T>; rows: () => readonly T[] | Promise<readonly T[]> } = $props();
  const action = new Action();

  async function save(): Promise<void> {
    // Without the byte order mark Excel does not read UTF-8.
    saveFile(`${name}.csv`, new Blob(['\uFEFF', toCsv(columns, await rows())], { type: 'text/csv' }));
  }
</script>

<Button busy={action.busy} onclick={() => action.run(save)} aria-label="Export CSV"><span class="desktop-only">Export&nbsp;</span>CSV</Button>
{#if action.problem}<Problem problem={action.problem} title="The export failed." />{/if}
