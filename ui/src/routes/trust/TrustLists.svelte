<script lang="ts">
  import { MAX_TRUST_ROWS, TRUST_JOBS, type TrustReport } from '#contract/api/trust-report.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { param } from '../../app/query-params.ts';
  import { useQuery } from '../../app/query.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Chips from '../../parts/Chips.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import CsvButton from '../../parts/CsvButton.svelte';
  import FindField from '../../parts/FindField.svelte';
  import { count, orDash } from '../../parts/format.ts';
  import { matchesSearch, noMatchText } from '../../parts/search.ts';
  import Sentence from '../../parts/Sentence.svelte';
  import { csvColumnsOf, type TrustRow, trustTables, VIEWS } from './trust-tables.ts';

  const { report, onchanged }: { report: TrustReport; onchanged: () => void } = $props();
  const { http } = useSession();
  const now = useNow();
  const may = useMay();
  const query = useQuery({ view: param.oneOf(VIEWS, 'reputation'), find: param.text() });
  const PAGE_ROWS = 50;
  let limit = $state(PAGE_ROWS);
  let pardoning = $state.raw<TrustRow['quarantine']>();
  let confirm: Confirm;

  const tables = $derived(trustTables(report, now.current));
  const table = $derived(tables[query.current.view]);
  const found = $derived(table.rows.filter(({ cells }) => matchesSearch(query.current.find, cells.flatMap(({ text, value, href }) => [text, href, String(value ?? '')]))));
  const mayPardon = $derived(query.current.view === 'quarantines' && may('POST /api/devices/:id/pardon'));
  const totals = $derived<Record<string, number>>({ reputation: report.totals.reputations, quarantines: report.totals.quarantines });

  function askToPardon({ quarantine }: TrustRow): void {
    pardoning = quarantine;
    confirm.open();
  }
  async function pardon(): Promise<void> {
    if (pardoning) await http.pardon(pardoning.device, pardoning.app);
    onchanged();
  }
</script>

<div class="stack">
  <div class="toolbar">
    <Chips label="Lists" chips={VIEWS.map((value) => ({ value, text: tables[value].title, count: totals[value] ?? tables[value].rows.length }))} chosen={query.current.view} href={(view) => query.href({ view })} />
    <FindField label="Find a device, job or model" value={query.current.find} onfind={(find) => query.set({ find })} />
    {#if found.length > 0}<div class="end"><CsvButton name={query.current.view} columns={csvColumnsOf(table)} rows={() => found} /></div>{/if}
  </div>

  {#if found.length > 0}
    <table class="data-table stacked" aria-label={table.title}>
      <thead>
        <tr>
          {#each table.columns as { name, isNumber, isWide } (name)}<th scope="col" class={{ n: isNumber, long: isWide }}>{name}</th>{/each}
          {#if mayPardon}<th scope="col" class="n action"><span class="hidden">Action</span></th>{/if}
        </tr>
      </thead>
      <tbody>
        {#each found.slice(0, limit) as row, index (index)}
          <tr>
            {#each row.cells as { text, href, kind }, at (at)}
              <td data-label={table.columns[at]?.name} class={{ n: table.columns[at]?.isNumber }}>{#if kind}<Cell {kind} />{/if}{#if href}<a {href}>{orDash(text)}</a>{:else}{orDash(text)}{/if}</td>
            {/each}
            {#if mayPardon}<td class="n"><Button aria-label="End quarantine of {row.quarantine?.title}" onclick={() => askToPardon(row)}>End quarantine</Button></td>{/if}
          </tr>
        {/each}
      </tbody>
    </table>
    {#if found.length > limit}<p><Button onclick={() => (limit = MAX_TRUST_ROWS)}>Show all {count(found.length)}</Button></p>{/if}
  {:else}
    <p class="none" role="status">{#if table.rows.length > 0}Nothing {noMatchText(query.current.find, null)}.{:else}<Sentence text={table.empty} isVerbatim />{/if}</p>
  {/if}
  <p class="quiet small">Each list has at most {count(MAX_TRUST_ROWS)} entries. Shards are those of the {count(TRUST_JOBS)} newest jobs.</p>
</div>

<Confirm bind:this={confirm} title="End the quarantine?" confirm="End it" look="solid" onconfirm={pardon}>
  <p>This ends the quarantine of {pardoning?.title}. The device gets such work again, and starts with the reputation of a new device.</p>
</Confirm>

<style>
  th.n {
    width: 108px;
  }
  th.long {
    width: 38%;
  }
  th.action {
    width: 150px;
  }
  td {
    white-space: normal;
  }
  .none {
    padding: var(--sp-4) 0;
    border-block: 1px solid var(--line);
    color: var(--ink-2);
  }
  @media (min-width: 641px) {
    td {
      padding-block: var(--sp-1);
    }
  }
</style>
