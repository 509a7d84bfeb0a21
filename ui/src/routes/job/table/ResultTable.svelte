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
  import Pager from '../results/Pager.svelte';
  import ResultChart from './ResultChart.svelte';
  import { isNumeric, numberReader, sortRows } from './sort-rows.ts';

  /** The parameters, outcome and result of every shard, as `corpgrid results --table` writes them. */
  interface Props {
    summary: JobSummary;
    selected: number;
    onchoose: (shard: number) => void;
    /** The same search among the names of the output files. */
    filesHref?: string | undefined;
  }
  const { summary, selected, onchoose, filesHref }: Props = $props();
  const DEFAULT_ROWS = 1_000;
  const MAX_ROWS = 20_000;
  const PAGE_ROWS = 50;
  const REFRESH_MS = 5_000;
  const { http } = useSession();
  const now = useNow();
  const query = useQuery({ sort: param.text(), desc: param.flag(), match: param.text() });
  const { sort, desc, match: find } = $derived(query.current);

  let limit = $state(DEFAULT_ROWS);
  $effect.pre(() => {
    if (sort !== '' || desc || find !== '') limit = MAX_ROWS;
  });
  const table = loaded(
    () => `${limit} ${summary.state === 'running' ? Math.floor(now.current / REFRESH_MS) : summary.state}`,
    () => http.table(summary.id, limit),
  );
  const all = $derived(table.value?.rows ?? []);
  const columns = $derived(
    (table.value?.columns ?? [])
      .map((column, at) => ({ ...column, at, numeric: isNumeric(all, at), numberOf: numberReader(all, at) }))
      .filter(({ kind, at }) => kind !== 'outcome' || all.some((row) => row[at] !== null))
      .sort((a, b) => Number(a.kind === 'outcome') - Number(b.kind === 'outcome')),
  );
  const hasChart = $derived(all.length > 1 && columns.some(({ kind }) => kind === 'parameter') && columns.some(({ kind, numeric }) => kind === 'result' && numeric));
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
    <FindField label="Find a row" value={find} onfind={(words) => show({ match: words })} />
    <p class="quiet">
      {table.value.complete ? counted(all.length, 'row') : `The first ${counted(all.length, 'row')}; ${all.length < limit ? 'loading more…' : 'the export has all'}`}{table.value.unread > 0 ? `, without the full result of ${counted(table.value.unread, 'shard')}` : ''}
    </p>
    <div class="end">
      {#if !table.value.complete && all.length < MAX_ROWS}<Button busy={limit === MAX_ROWS} onclick={() => (limit = MAX_ROWS)}>Load up to {count(MAX_ROWS)}</Button>{/if}
      <Button busy={action.busy} onclick={() => action.run(save)}>Export CSV</Button>
    </div>
  </div>
  {#if action.problem}<Problem problem={action.problem} title="The export failed." />{/if}
  {#if rows.length === 0}
    <p class="quiet">No row {noMatchText(find, null)}. {#if filesHref}<a href={filesHref}>Search the names of the output files.</a>{/if}</p>
  {:else}
    <div class={['columns', { charted: hasChart }]}>
      {#if hasChart}<div class="chart"><ResultChart {columns} {rows} /></div>{/if}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -- a region that scrolls sideways needs the keyboard too -->
      <div class="scroll" role="region" aria-label="Results by shard" tabindex="0">
        <table class="data-table">
          <thead>
            <tr>
              {#each columns as column (column.name)}
                <th scope="col" class={[column.kind, { n: column.numeric }]} aria-sort={column === sorted ? (desc ? 'descending' : 'ascending') : undefined}>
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
                  {const cell = $derived(row[at] ?? '')}
                  <td data-label={name} class={[kind, { n: numeric, plain: kind === 'outcome' && !(name === 'error' ? cell !== '' : name === 'state' && cell !== 'done'), bad: kind === 'outcome' && cell === 'failed' }]} title={cell.length > 40 ? cell : undefined}>
                    {#if kind === 'shard'}<button type="button" aria-label="Select shard {cell}" onclick={() => onchoose(Number(cell))}>{cell}</button>{:else}{cell}{/if}
                  </td>
                {/each}
              </tr>
            {/each}
          </tbody>
        </table>
      </div>
    </div>
  {/if}
  <Pager noun="rows" {start} size={PAGE_ROWS} total={rows.length} onmove={(next) => (wanted = next)} />
{:else if !table.problem}
  <Skeleton label="The table is loading" rows={5} />
{/if}

<style>
  .columns {
    gap: var(--sp-4) var(--sp-6);
  }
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
  td.shard,
  td.outcome {
    color: var(--ink-2);
  }
  td.result {
    font-weight: 560;
  }
  .bad {
    color: var(--signal);
  }
  @media (width > 1180px) {
    .charted {
      grid-template-columns: minmax(0, 3fr) minmax(0, 2fr);
    }
    .chart {
      order: 1;
    }
  }
  /* On a phone a row wraps, with a name before each value. The headings remain as buttons that sort. */
  @media (max-width: 640px) {
    table,
    thead,
    tbody {
      display: block;
    }
    tr {
      display: flex;
      flex-wrap: wrap;
      gap: 0 var(--sp-4);
      align-items: baseline;
      padding: 6px var(--sp-1) 6px 60px;
      border-bottom: 1px solid var(--line);
    }
    table tr :is(th, td) {
      width: auto;
      max-width: 100%;
      height: auto;
      padding: 0;
      border: 0;
      text-align: left;
      white-space: normal;
      overflow-wrap: anywhere;
    }
    table tr :is(th, td).shard {
      width: 56px;
      margin: 0 calc(-1 * var(--sp-4)) 0 -56px;
      overflow: visible;
      white-space: nowrap;
    }
    td:not(.shard) {
      max-height: 6em;
    }
    td:not(.shard)::before {
      content: attr(data-label);
      margin-right: 6px;
      color: var(--ink-3);
      font-weight: normal;
    }
    td button {
      min-height: 24px;
      text-align: left;
    }
    .plain,
    th.outcome {
      display: none;
    }
  }
</style>
