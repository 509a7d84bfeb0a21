<script lang="ts">
  import { dateOf, tokensOf } from '#contract/api/words/usage-words.ts';
  import { type UsageReport, userOf } from '#contract/api/usage.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import type { CsvColumns } from '../../parts/csv.ts';
  import CsvButton from '../../parts/CsvButton.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import { matchesSearch } from '../../parts/search.ts';
  import ModelUsageTable from './ModelUsageTable.svelte';
  import type { Period } from './periods.ts';

  /** Tokens by key and model. They come from the records of single requests, which `--keep-days` deletes. Empty filters match all. */
  const { period, tenant, key, find }: { period: Period; tenant: string; key: string; find: string } = $props();
  const { http } = useSession();

  /** The coordinator sums the whole period for each request. */
  const POLL_MS = 60_000;
  const polled = usePolled(http.usage, () => [{ ...period, tenant: tenant || undefined }], POLL_MS);
  const rows = $derived(
    (polled.value ?? [])
      .filter((row) => (key || userOf(row)) === userOf(row) && matchesSearch(find, [userOf(row), row.apiKey, row.tenant, row.model]))
      .sort((a, b) => tokensOf(b) - tokensOf(a)),
  );

  const COLUMNS: CsvColumns<UsageReport> = {
    first_day: () => dateOf(period.from),
    last_day: () => dateOf(period.to - 1),
    tenant: (row) => row.tenant,
    key: userOf,
    key_id: (row) => row.apiKey,
    model: (row) => row.model,
    requests: (row) => row.requests,
    prompt_tokens: (row) => row.promptTokens,
    completion_tokens: (row) => row.completionTokens,
    tokens: tokensOf,
  };
</script>

{#if polled.problem || polled.value === null}
  <ReadState {polled} what="usage of models" verb="is" />
{:else if rows.length === 0}
  <p class="quiet" role="status">No use of a model matches.</p>
{:else}
  <ModelUsageTable {rows} />
  <div><CsvButton name="usage-by-model-{dateOf(period.from)}" columns={COLUMNS} rows={() => rows} /></div>
{/if}
