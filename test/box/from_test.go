package box

import (
	"path/filepath"
	"testing"

	"sluice/test/tree"
)

// A Flask application starts at the first try, with a virtualenv and with its packages beside it. Its next release
// keeps what the operator has edited.
func TestPythonApplication(t *testing.T) {
	packages, _ := program(t, "flask", "")
	b := open(t)
	copyPackage(t, b, "sluice")
	tree.Copy(t, filepath.Join(b.Root, "root/packages"), packages)
	says(t, b, `dpkg --install sluice_*.deb; mkdir /srv/sluice shop
		sluice init -store file:///srv/sluice -components shop=stable
		sluice enroll ~/.config/sluice/default/deployment.json
		printf 'flask\ngunicorn\n' >shop/requirements.txt
		printf '%s\n' 'import os, flask' 'app = flask.Flask(__name__)' '@app.route("/")' \
			'def page(): return "one " + os.getenv("GREETING", "") + flask.__file__' >shop/app.py
		/usr/bin/python3 -m venv --without-pip shop/.venv; cp -r packages/. shop/.venv/lib/python3*/site-packages
		sluice bundle -from shop
		sed -i 's/"pass_within": "1m"/`+Quick+`/' shop-bundle/manifest.json
		sluice bundle shop-bundle -o shop.tar.zst
		sluice update -file shop.tar.zst -yes`)
	const answers = "curl -sf http://127.0.0.1:8000/ | grep -x "
	awaits(t, b, answers+"'one /opt/sluice/shop/current/site-packages/flask/__init__.py'; test -e /opt/sluice/shop/good")

	says(t, b, `sed -i '/^ExecStart=/a Environment=GREETING=hello' shop-bundle/units/shop.service
		rm -r shop/.venv; cp -r packages/. shop; sed -i s/one/two/ shop/app.py
		sluice bundle -from shop -version 2 -o shop.tar.zst
		sluice update -file shop.tar.zst -yes
		test ! -e shop-bundle/site-packages`)
	awaits(t, b, answers+"'two hello/opt/sluice/shop/sets/2/flask/__init__.py'")
}
