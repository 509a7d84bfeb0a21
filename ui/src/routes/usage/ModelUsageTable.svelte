<script lang="ts">
  import { type UsageReport, userOf } from '#contract/api/usage.ts';

  import { count } from '../../parts/format.ts';

  const { rows }: { rows: readonly UsageReport[] } = $props();
  const sum = (pick: (row: UsageReport) => number): number => rows.reduce((total, row) => total + pick(row), 0);
</script>

<table class="data-table">
  <thead>
    <tr>
      <th scope="col">Key</th>
      <th scope="col" class="desktop-only">Tenant</th>
      <th scope="col">Model</th>
      <th scope="col" class="n desktop-only">Requests</th>
      <th scope="col" class="n desktop-only">Prompt tokens</th>
      <th scope="col" class="n desktop-only">Completion tokens</th>
      <th scope="col" class="n">Tokens</th>
    </tr>
  </thead>
  <tbody>
    {#each rows as row (JSON.stringify([row.tenant, row.apiKey, row.model]))}
      <tr>
        <td title={userOf(row)}>{userOf(row)}</td>
        <td class="desktop-only">{row.tenant}</td>
        <td title={row.model}>{row.model}</td>
        <td class="n desktop-only">{count(row.requests)}</td>
        <td class="n desktop-only">{count(row.promptTokens)}</td>
        <td class="n desktop-only">{count(row.completionTokens)}</td>
        <td class="n">{count(row.promptTokens + row.completionTokens)}</td>
      </tr>
    {/each}
  </tbody>
  <tfoot>
    <tr>
      <th scope="row">Total</th>
      <td class="desktop-only"></td>
      <td></td>
      <td class="n desktop-only">{count(sum((row) => row.requests))}</td>
      <td class="n desktop-only">{count(sum((row) => row.promptTokens))}</td>
      <td class="n desktop-only">{count(sum((row) => row.completionTokens))}</td>
      <td class="n">{count(sum((row) => row.promptTokens + row.completionTokens))}</td>
    </tr>
  </tfoot>
</table>
<p class="quiet">An administrator limits a key in the settings, or with <code>corpgrid keys limit KEY</code>.</p>

<style>
  th:nth-child(n + 4) {
    width: 140px;
  }
  @media (max-width: 640px) {
    th:last-child {
      width: 92px;
    }
  }
</style>
