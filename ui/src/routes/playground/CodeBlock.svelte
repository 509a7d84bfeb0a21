<script lang="ts">
  import CopyButton from '../../parts/CopyButton.svelte';

  const { text, label = '' }: { text: string; label?: string } = $props();
</script>

<div class="block well">
  <div class="footnote"><span>{label}</span><CopyButton {text} what="this code" /></div>
  <pre><code>{text}</code></pre>
</div>

<style>
  .block {
    min-width: 0;
    padding: var(--sp-2) var(--sp-3) var(--sp-3);
  }
  .block > div {
    display: flex;
    justify-content: space-between;
    gap: var(--sp-3);
    margin-bottom: var(--sp-1);
  }
  pre {
    font-size: var(--fs-1);
    white-space: pre-wrap;
    tab-size: 4;
  }
</style>
