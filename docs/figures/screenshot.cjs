// Saves the drawing of the rollout in an HTML plan: node screenshot.cjs BROWSER PAGE IMAGE
const puppeteer = require("puppeteer-core");
const [browserPath, file, image] = process.argv.slice(2);

(async () => {
  const browser = await puppeteer.launch({ executablePath: browserPath, args: ["--no-sandbox"] });
  const page = await browser.newPage();
  await page.setViewport({ width: 920, height: 1000, deviceScaleFactor: 1.5 });
  await page.goto(`file://${file}`);
  const section = await page.$("section:has(table.rollout)");
  await section.evaluate((element) => { element.style.padding = "0 16px 4px"; });
  await section.screenshot({ path: image });
  await browser.close();
})();
