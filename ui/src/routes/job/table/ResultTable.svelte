<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';
  import { fileNameOf } from '#contract/jobs/results-layout.ts';

  import { useNow, useSession } from '../../../app/context.ts';
  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { Action } from '../../../parts/action.svelte.ts';
  import Button from '../../../parts/Button.svelte';
  import FindField from '../../../parts/FindField.svelte';
  import { count, counted } from '../../../parts/format.ts';
  import Problem from '../../../parts/Problem.svelte';
  import { saveFile } from '../../../parts/save-file.ts';
  import { matchesSearch, noMatchText } from '../../../parts/search.ts';
  import Skeleton from '../../../parts/Skeleton.svelte';
  import { loaded } from '../loaded.svelte.ts';
  import { isNumeric, sortRows } from './sort-rows.ts';

  /** The parameters, outcome and result of every shard, as `corpgrid results --table` writes them. */
  const { summary, selected, onchoose }: { summary: JobSummary; selected: number; onchoose: (shard: number) => void } = $props();
  const MAX_ROWS = 20_000;
  const PAGE_ROWS = 50;
  const REFRESH_MS = 5_000;
  const { http } = useSession();
  const now = useNow();
  const query = useQuery({ sort: param.text(), desc: param.flag(), find: param.text() });
  const { sort, desc, find } = $derived(query.current);

  const table = loaded(
    () => (summary.state === 'running' ? String(Math.floor(now.current / REFRESH_MS)) : summary.state),
    () => http.table(summary.id, MAX_ROWS),
  );
  const all = $derived(table.value?.rows ?? []);
  const columns = $derived(
    (table.value?.columns ?? [])
      .map((column, at) => ({ ...column, at, numeric: isNumeric(all, at) }))
      .filter(({ kind, at }) => kind !== 'outcome' || all.some((row) => row[at] !== null)),
  );
  const sorted = $derived(columns.find(({ name }) => name === sort) ?? columns[0]);
  const ordered = $derived(sortRows(all, sorted?.at ?? 0, desc));
  const rows = $derived(find === '' ? ordered : ordered.filter((row) => matchesSearch(find, row)));
  let wanted = $state(0);
  const start = $derived(wanted < rows.length ? wanted : 0);

  function show(changes: Partial<typeof query.current>): void {
    wanted = 0;
    query.set(changes);
  }

  const action = new Action();
  async function save(): Promise<void> {
    saveFile(`${fileNameOf(summary.name)}.csv`, await (await http.openTable(summary.id, 'csv')).blob());
  }
</script>

{#if table.problem}<Problem problem={table.problem} title="The table could not be read." />{/if}
{#if table.value}
  <div class="toolbar">
    <FindField label="Find a row" value={find} onfind={(words) => show({ find: words })} />
    <p class="quiet">
      {table.value.complete ? counted(all.length, 'row') : `The first ${counted(all.length, 'row')}; the export has all`}{table.value.unread > 0 ? `, without the full result of ${counted(table.value.unread, 'shard')}` : ''}
    </p>
    <div class="end"><Button busy={action.busy} onclick={() => action.run(save)}>Export CSV</Button></div>
  </div>
  {#if action.problem}<Problem problem={action.problem} title="The export failed." />{/if}
  {#if rows.length === 0}
    <p class="quiet">No row {noMatchText(find, null)}.</p>
  {:else}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -- a region that scrolls sideways needs the keyboard too -->
    <div class="scroll" role="region" aria-label="Results by shard" tabindex="0">
      <table class="data-table">
        <thead>
          <tr>
            {#each columns as column (column.name)}
              <th scope="col" class:n={column.numeric} aria-sort={column === sorted ? (desc ? 'descending' : 'ascending') : undefined}>
                <button type="button" onclick={() => show({ sort: column.name, desc: column === sorted && !desc })}>
                  {column.name}{#if column === sorted}<span aria-hidden="true">&nbsp;{desc ? '↓' : '↑'}</span>{/if}
                </button>
              </th>
            {/each}
          </tr>
        </thead>
        <tbody>
          {#each rows.slice(start, start + PAGE_ROWS) as row, n (n)}
            <tr aria-current={Number(row[0]) === selected ? 'true' : undefined}>
              {#each columns as { name, kind, at, numeric } (name)}
                {@const cell = row[at] ?? ''}
                <td class={kind} class:n={numeric} class:bad={kind === 'outcome' && cell === 'failed'} title={cell.length > 40 ? cell : undefined}>
                  {#if kind === 'shard'}<button type="button" aria-label="Select shard {cell}" onclick={() => onchoose(Number(cell))}>{cell}</button>{:else}{cell}{/if}
                </td>
              {/each}
            </tr>
          {/each}
        </tbody>
      </table>
    </div>
  {/if}
  {#if rows.length > PAGE_ROWS}
    {@const end = Math.min(rows.length, start + PAGE_ROWS)}
    <div class="toolbar">
      <div class="end">
        <span class="quiet">{count(start + 1)}–{count(end)} of {count(rows.length)}</span>
        <Button busy={start === 0} aria-busy="false" onclick={() => (wanted = start - PAGE_ROWS)}>Previous rows</Button>
        <Button busy={end === rows.length} aria-busy="false" onclick={() => (wanted = end)}>Next rows</Button>
      </div>
    </div>
  {/if}
{:else if !table.problem}
  <Skeleton label="The table is loading" rows={5} />
{/if}

<style>
  .scroll {
    overflow-x: auto;
  }
  table {
    table-layout: auto;
  }
  th,
  td {
    max-width: 48ch;
  }
  td {
    height: var(--row);
  }
  th button,
  td button {
    padding: 0;
  }
  th button {
    min-width: 24px;
    height: 24px;
    text-align: inherit;
  }
  td button {
    min-width: 24px;
    text-align: right;
    text-decoration: underline;
  }
  th button:hover,
  th[aria-sort] {
    color: var(--ink);
  }
  th:first-child {
    width: 76px;
  }
  .shard,
  .outcome {
    color: var(--ink-2);
  }
  .result {
    font-weight: 560;
  }
  .bad {
    color: var(--signal);
  }
</style>
