<script lang="ts">
  import Cell from '../../parts/Cell.svelte';
  import { count, counted } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import type { FileCheck } from '../../worker/file-check.ts';

  const { check }: { check: FileCheck } = $props();
  const total = $derived(check.valid + check.invalid);
</script>

{#if check.invalid > 0}
  <Notice tone="bad" role="alert">
    <p><b>{total === 1 ? 'The receipt is not valid.' : `${count(check.invalid)} of ${count(total)} receipts ${check.invalid === 1 ? 'is' : 'are'} not valid.`}</b></p>
    {#each check.failures as failure, index (index)}
      <p><code>{failure.check}</code>: {failure.detail}{total === 1 ? '' : ` (${failure.first}${failure.count > 1 ? ` and ${count(failure.count - 1)} more` : ''})`}</p>
    {/each}
  </Notice>
{:else if total > 0}
  <Notice tone="good" role="status">
    <p><b>{total === 1 ? 'The receipt is valid.' : `All ${counted(total, 'receipt')} are valid.`}</b></p>
    {#each check.subjects as subject (subject)}<p>{subject}</p>{/each}
  </Notice>
{/if}
{#if check.unread.length > 0}
  <Notice tone={total === 0 ? 'bad' : 'warn'} role={total === 0 ? 'alert' : 'status'}>
    <p><b>{total === 0 ? 'No receipt was found.' : 'Some files were not checked.'}</b></p>
    {#each check.unread.slice(0, 10) as { name, cause }, index (index)}<p>{name}: <Sentence text={cause} isVerbatim /></p>{/each}
    {#if check.unread.length > 10}<p>And {count(check.unread.length - 10)} more.</p>{/if}
  </Notice>
{/if}
{#if check.warnings.length > 0}
  <Notice tone="warn">{#each check.warnings as warning (warning)}<p><Sentence text={warning} isVerbatim /></p>{/each}</Notice>
{/if}
{#if check.checks.length > 0}
  <ul aria-label="Checks">
    {#each check.checks as { name, ok, detail } (name)}
      <li><Cell kind={ok ? 'agreed' : 'failed'} /><code>{name}</code><span class="secondary"><span class="hidden secondary">{ok ? 'passed' : 'failed'}: </span>{detail}</span></li>
    {/each}
  </ul>
{/if}

<style>
  li {
    position: relative;
    display: grid;
    grid-template-columns: 10px 136px minmax(0, 1fr);
    gap: var(--sp-2);
    align-items: baseline;
    padding: var(--sp-1) 0;
    border-bottom: 1px solid var(--line);
  }
</style>
