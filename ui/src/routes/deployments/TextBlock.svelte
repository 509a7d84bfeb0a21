<script lang="ts">
  /** Text from an entity: its state, a stack trace or its log. */
  const { text }: { text: string } = $props();
</script>

<pre class="mono well">{text}</pre>

<style>
  pre {
    padding: var(--sp-3);
    font-size: var(--fs-1);
    white-space: pre-wrap;
  }
</style>
